// The latest invocations with their log lines, live. However fast they arrive, only the newest are fetched and shown.
import {
  badge,
  button,
  card,
  empty,
  errorState,
  fill,
  format,
  h,
  hasSelection,
  link,
  loading,
  pager,
  silentNodes,
  staleNotice,
  text,
} from "../../ui.js";
import { line, logLine, requestLine, statusBadge } from "./lines.js";

/** @typedef {import("./lines.js").Invocation} Invocation */

const LIMIT = 50;
const POLL_MILLIS = 1000;
/** Polls overlap, to find records that another node stored late. */
const OVERLAP_SECONDS = 3;
const LINES_SHOWN = 5;
/** Updates pause for this long after the pointer moves over the list, so that a click hits the intended row. */
const HOLD_MILLIS = 1500;

/** The part of the queue time that the duration does not include. @param {Invocation} record */
function millisBeforeStart({ timing, duration_ms }) {
  if (!timing) return 0;
  const micros = timing.queue_us + timing.cpu_us + timing.sql_us + timing.fetch_us + timing.other_us;
  return Math.floor(micros / 1000) - duration_ms;
}

/** @param {Invocation} record @param {string} searchText text that the user searched for */
function row(record, searchText) {
  const href = link("invocation", { request: record.request_id, id: record.id });
  const isToday = new Date(record.completed_at).toDateString() === new Date().toDateString();
  const attempt = record.attempt > 1 && ` · attempt ${record.attempt}`;
  // Without this, a row that `slower_than` found for its queue time would look fast.
  const queueMillis = millisBeforeStart(record);
  const queued = queueMillis > 1 && `${format.duration(queueMillis)} queued + `;
  const user = record.caller_wallet !== record.namespace && record.caller_wallet;
  const origin = [record.socket_event, record.node, user].map((part) => (part ? [" · ", text(part, 16)] : []));
  const summary = h(
    "a.summary",
    { href },
    h("time.mono.muted", isToday ? format.clock(record.started_at) : format.dateTime(record.started_at)),
    h("strong", record.function),
    statusBadge(record),
    requestLine(record),
    h("small.muted.optional", `v${record.version} · ${record.trigger_type}`, attempt, origin),
    h("small.muted", queued, format.duration(record.duration_ms)),
  );
  const visibleLines = record.wasm_logs
    .filter((entry) => searchText === record.request_id || entry.message.includes(searchText))
    .slice(-LINES_SHOWN);
  const hidden = record.wasm_logs.length - visibleLines.length;
  const [error] = record.error_message.split("\n");
  const isLogged = visibleLines.some(({ level, message }) => level === "error" && message && error.endsWith(message));
  const lines = [
    hidden > 0 && line("", format.plural(hidden, "more line"), "neutral"),
    visibleLines.map((entry) => logLine(entry, 300)),
    error !== "" && !isLogged && line("", text(error, 300), "bad"),
  ];
  return h("div.invocation", summary, lines.flat().some(Boolean) && h("div.lines.mono", lines));
}

/**
 * The live list of invocations. Its state is in the URL: `paused`, and `before` for older pages.
 * @param {View} view @param {() => Query} filter parameters of `/v1/logs` @param {() => Child} nothing the empty state
 */
export function stream(view, filter, nothing) {
  const [notes, list, footer, controls] = [h("div"), h("div", loading()), h("div"), h("div.row")];
  /** @type {{ id: string, element: HTMLElement }[]} newest first */
  let rows = [];
  let [latest, heldUntil, polledAt, isPolling] = [0, 0, 0, false];
  const isLive = () => !view.query.get("paused") && !view.query.get("before");
  const turn = (/** @type {Query} */ query) => () => (view.setQuery(query), reload());

  async function poll() {
    const [pollId, startedAt, isLoaded] = [++latest, Date.now(), polledAt > 0];
    // Later polls search only the time since the previous poll. `since` is relative, so the browser's clock may be off.
    const recent = isLoaded && { since: `${Math.ceil((startedAt - polledAt) / 1000) + OVERLAP_SECONDS}s` };
    const query = { ...filter(), ...recent, limit: LIMIT, before: view.query.get("before") };
    const page = await view.api.get("/v1/logs", query).catch((/** @type {Error} */ error) => error);
    if (pollId !== latest || view.signal.aborted) return;
    if (page instanceof Error)
      return isLoaded ? fill(notes, staleNotice(polledAt, page)) : fill(list, errorState(page, reload));
    fill(notes, silentNodes(page.silent));
    const knownIds = new Set(rows.map(({ id }) => id));
    const added = page.invocations.filter(({ id }) => !knownIds.has(id));
    // If the page has only new records and more follow, there may be a gap before the old rows, so these are dropped.
    const retained = page.next && added.length && added.length === page.count ? [] : rows;
    const all = [
      ...added.map((record) => ({ id: record.id, element: row(record, String(filter().text ?? "")) })),
      ...retained,
    ];
    rows = all.sort((a, b) => (a.id < b.id ? 1 : -1)).slice(0, LIMIT);
    polledAt = startedAt;
    if (isLoaded && !added.length) return;
    const stopped =
      page.next && empty("Nothing found so far", "The search stopped early. Choose Older to continue it.");
    fill(list, rows.length ? rows.map(({ element }) => element) : stopped || nothing());
    const older =
      all.length > LIMIT ? rows[LIMIT - 1].id : page.next || (isLoaded && footer.firstChild && rows.at(-1)?.id);
    const newer = view.query.has("before") && turn({ before: "" });
    const count = format.plural(rows.length, "invocation");
    fill(footer, pager(count, newer, !!older && turn({ before: older }), ["Newest", "Older"]));
  }

  function drawControls() {
    const pause = button("Pause", () => (view.setQuery({ paused: 1 }), drawControls()), {
      icon: "pause",
      kind: "small",
    });
    const resume = button("Resume", turn({ paused: "", before: "" }), { icon: "play", kind: "small" });
    fill(controls, isLive() ? [badge("Live", "good"), pause] : [badge("Paused"), resume]);
  }

  async function reload() {
    [rows, polledAt, isPolling] = [[], 0, true];
    drawControls();
    await poll();
    isPolling = false;
  }

  list.addEventListener("pointermove", () => (heldUntil = Date.now() + HOLD_MILLIS));
  const isInUse = () =>
    Date.now() < heldUntil ||
    hasSelection(list) ||
    list.querySelector(":focus-visible") ||
    document.querySelector("dialog");
  reload();
  view.every(POLL_MILLIS, () => isLive() && !isPolling && !isInUse() && poll());
  return Object.assign(card("Invocations", h("div.flush", notes, list, footer), controls), {
    restart: turn({ before: "" }),
  });
}
