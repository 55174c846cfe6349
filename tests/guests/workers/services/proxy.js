// Outbound requests through tinyproxy. The servers of servers.mjs respond with the client's address.
import { connect } from "cloudflare:sockets";
import { equal, fails, serve } from "./cases.js";

const PROXY = "127.0.0.3";
const NODE = "127.0.0.1";
const text = async (...request) => (await fetch(...request)).text();

const all = {
  async "http and https go through the proxy"({ http, https }) {
    for (const url of [`http://127.0.0.1:${http}/`, `https://127.0.0.1:${https}/`]) {
      equal(await text(url), PROXY);
      equal(await text(url, { method: "POST", body: " a" }), `${PROXY} a`);
    }
  },
  async "an exception is reached directly"({ https }) {
    equal(await text(`https://localhost:${https}/`), NODE);
  },
  async "a TCP socket stays direct"({ address }) {
    equal(await new Response(connect(`127.0.0.1:${address}`).readable).text(), NODE);
  },
  async "the proxy itself is closed"({ proxy }) {
    await fails(() => fetch(`http://localhost:${proxy}/`), "it is the egress proxy");
    await fails(() => connect(`127.0.0.1:${proxy}`).opened, "it is the egress proxy");
  },
};

export default serve({ all });
