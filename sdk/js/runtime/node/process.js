// `node:process`, with the fields that packages read. It has no signals and emits no events.
import { system } from "orama:native";
import { console } from "../console.js";
import { processEnvironment as env, nextTick } from "../environment.js";

export { env, nextTick };
/** The version of Node whose APIs the modules in this folder follow. */
export const versions = { node: "22.14.0" };
export const version = `v${versions.node}`;
export const platform = "linux";
export const arch = "x64";
export const title = "orama";
export const pid = 1;
export const argv = [];
export const execArgv = [];
export const cwd = () => "/";
export const uptime = () => system.now() / 1000;
export const emitWarning = (warning) => console.warn(warning);

export function hrtime([sinceSeconds, sinceNanos] = [0, 0]) {
  const nanos = Math.round(system.now() * 1e6) - sinceSeconds * 1e9 - sinceNanos;
  return [Math.floor(nanos / 1e9), nanos % 1e9];
}
hrtime.bigint = () => BigInt(Math.round(system.now() * 1e6));

export function exit(code = 0) {
  throw new Error(`process.exit(${code}) was called`);
}

/** A stream of which each write becomes a log entry. */
const logStream = (fd, log) => ({
  fd,
  isTTY: false,
  write(data, ...rest) {
    log((typeof data === "string" ? data : system.decode(data)).replace(/\n$/, ""));
    if (typeof rest.at(-1) === "function") nextTick(rest.at(-1));
    return true;
  },
});
export const stdout = logStream(1, console.log);
export const stderr = logStream(2, console.error);

export const features = {};
export const umask = () => 0o22;
/** As on Cloudflare, every figure is 0. */
export const memoryUsage = () => ({ rss: 0, heapTotal: 0, heapUsed: 0, external: 0, arrayBuffers: 0 });
memoryUsage.rss = () => 0;

const process = {
  ...{ env, nextTick, versions, version, platform, arch, title, pid, argv, execArgv, features },
  ...{ cwd, uptime, emitWarning, hrtime, exit, stdout, stderr, umask, memoryUsage },
};
for (const emitter of [process, stdout, stderr]) {
  Object.assign(emitter, { emit: () => false, listenerCount: () => 0, getMaxListeners: () => 10 });
  for (const name of ["listeners", "rawListeners", "eventNames"]) emitter[name] = () => [];
  for (const name of ["on", "once", "off", "removeAllListeners", "setMaxListeners"]) emitter[name] = () => emitter;
  for (const verb of ["add", "prepend", "prependOnce", "remove"]) emitter[`${verb}Listener`] = () => emitter;
}
Object.defineProperty(globalThis, "process", { value: process, writable: true, configurable: true });

export default process;
