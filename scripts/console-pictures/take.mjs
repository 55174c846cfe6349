// Starts `orama dev`, sends it sample traffic, and takes screenshots of the console. Run it with scripts/take-pictures.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { deploySample, visit } from "./sample.mjs";

const { chromium } = createRequire(resolve(".build/pictures/index.js"))("playwright-core");
const [binary, browserPath, minutes] = process.argv.slice(2);
const home = mkdtempSync(`${tmpdir()}/orama-pictures-`);
const addresses = ["http", "metrics", "console"].flatMap((name) => [`--${name}-addr`, "127.0.0.1:0"]);
const node = spawn(binary, ["dev", ...addresses], {
  cwd: home,
  env: { ORAMA_HOME: home },
  stdio: ["ignore", "pipe", "inherit"],
});
const ended = once(node, "exit");
let output = "";
node.stdout.on("data", (data) => (output += data));

/** @param {string} link the sign-in link that `orama dev` prints */
async function photograph(link) {
  const browser = await chromium.launch({ executablePath: browserPath });
  const page = await browser.newPage({
    viewport: { width: 1280, height: 800 },
    deviceScaleFactor: 1.5,
    timezoneId: "UTC",
  });
  const devtools = await page.context().newCDPSession(page);
  const open = (/** @type {string} */ path) => page.goto(new URL(path, link).href);
  /** @param {string} name @param {string} selector matches an element once the page has loaded */
  async function save(name, selector, colorScheme = "light") {
    await page.emulateMedia({ colorScheme });
    await page.waitForSelector(selector);
    await page.waitForSelector("[aria-busy=true]", { state: "detached" });
    const clip = { x: 0, y: 0, ...page.viewportSize(), scale: 1.5 };
    const { data } = await devtools.send("Page.captureScreenshot", { format: "webp", quality: 80, clip });
    writeFileSync(`docs/images/console-${name}.webp`, Buffer.from(data, "base64"));
  }
  await page.goto(link);
  await page.waitForSelector(".invocation");
  await open("overview?minutes=10");
  await save("overview", ".chart");
  await open("logs?function=send-receipt&status=failed");
  await open(await page.getAttribute("a.summary", "href"));
  await save("invocation", ".span");
  await open("logs");
  await save("logs", ".invocation", "dark");
  await open("cluster");
  await save("cluster", ".chart", "dark");
  await browser.close();
}

try {
  while (!output.includes("function invoke")) {
    if (node.exitCode !== null) throw new Error("orama dev has ended");
    await sleep(100);
  }
  deploySample(binary, home);
  const end = Date.now() + Number(minutes) * 60_000;
  for (let nth = 1; nth <= 11 || Date.now() < end; nth++) {
    await visit(output.match(/URL +(\S+)/)[1], nth);
    await sleep(500 + 250 * Math.sin(Date.now() / 70_000));
  }
  await photograph(output.match(/\S+#code=\S+/)[0]);
} finally {
  node.kill("SIGINT");
  await ended;
  rmSync(home, { recursive: true });
}
