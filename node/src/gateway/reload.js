// `orama dev --watch` injects this into each HTML page. It reloads the page after a deploy, and shows build errors.
(() => {
  const deployed = Number(document.currentScript?.dataset.deployed);
  const overlay = document.createElement("pre");
  overlay.id = "orama-build-error";
  overlay.style.cssText =
    "position:fixed;inset:0;z-index:2147483647;margin:0;padding:2em;overflow:auto;" +
    "white-space:pre-wrap;font:14px/1.5 monospace;color:#fdd;background:#200e";

  async function poll() {
    try {
      const build = await (await fetch(`${location.origin}/_orama/build`)).json();
      if (build.deployed !== deployed) return location.reload();
      if (!build.error) overlay.remove();
      else if (!overlay.isConnected || overlay.textContent !== build.error) {
        overlay.textContent = build.error;
        document.documentElement.append(overlay);
      }
    } catch {
      // The node is down. Keep polling, because it may restart.
    }
    setTimeout(poll, 500);
  }
  poll();
})();
