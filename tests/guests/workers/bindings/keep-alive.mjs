// workerd reuses its connections to a server that Miniflare runs in this process. If Node closes an idle connection at
// that moment, the request fails, and a queue whose log line it carried stops delivering.
import { subscribe } from "node:diagnostics_channel";

subscribe("http.server.request.start", ({ server }) => {
  server.keepAliveTimeout = 0;
});
