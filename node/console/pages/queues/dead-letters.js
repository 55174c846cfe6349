// The dead letters of a function, with retry and discard.
import {
  ago,
  button,
  can,
  code,
  dialog,
  empty,
  facts,
  fill,
  filters,
  format,
  h,
  header,
  input,
  link,
  notice,
  table,
  text,
  toast,
} from "../../ui.js";
import { readable } from "../functions/invoke.js";
import { move } from "./move.js";

const PAGE_ROWS = 50;
const ERROR_CHARS = 160;

/** The cause of an error, without the words that every error of a function starts with. @param {string} error */
const cause = (error) =>
  error.split("\n")[0].replace(/^execution error for function .*?\): (the function exited with code \d+: )?/, "");

/** An error's cause, and the match if the search found its text elsewhere. @param {string} error @param {string} term */
function errorCell(error, term) {
  const at = error.indexOf(term);
  const isHidden = at >= 0 && !cause(error).slice(0, ERROR_CHARS).includes(term);
  const around = (/** @type {number} */ from, /** @type {number} */ to) => text(error.slice(from, to).toWellFormed());
  const end = at + term.length;
  return [
    text(cause(error), ERROR_CHARS),
    isHidden &&
      h("div.muted", "…", around(Math.max(at - 40, 0), at), h("strong", text(term)), around(end, end + 40), "…"),
  ];
}

/** @param {View} view @param {string} name */
export function deadLetters(view, name) {
  const term = () => view.query.get("error") ?? "";

  /** @param {import("./move.js").Move} kind @param {Schemas["DeadLetterChoice"]} choice */
  async function moveAndReload(kind, choice) {
    const isDone = await move(view, name, kind, choice);
    // A failed move may have moved some, or shows that the list is old.
    await (choice.event_id ? list.reload() : list.restart());
    return isDone;
  }

  /** @param {(kind: import("./move.js").Move) => unknown} action @param {string} [event] for the buttons of its row */
  const moveButtons = (action, suffix = "", event) =>
    can("admin") && [
      button(`Retry${suffix}`, () => action("retry"), event ? { kind: "small", label: `Retry ${event}` } : {}),
      button(`Discard${suffix}`, () => action("discard"), {
        kind: event ? "danger small" : "danger",
        label: event && `Discard ${event}`,
      }),
    ];

  /** @param {string} event */
  async function show(event) {
    const letter = await view.api
      .get("/v1/functions/{function}/dead-letters/{event}", { function: name, event })
      .catch((error) => {
        if (view.signal.aborted) throw error;
        toast(error.status === 404 ? "This event is no longer a dead letter." : error.message, "bad");
      });
    view.setQuery({ event: letter?.event_id });
    if (!letter) return;
    const inputTitle = letter.input_base64 ? "Input in base64" : "Input";
    const body = [
      facts({
        Event: h("span.mono", event),
        Source: letter.topic ?? letter.kind,
        Key: letter.key,
        Created: format.dateTime(letter.created_at),
        Failed: format.dateTime(letter.failed_at),
        Attempts: letter.attempts,
      }),
      h("div.stack.tight", h("h3", "Error"), code(letter.error)),
      h("div.stack.tight", h("h3", inputTitle), code(letter.input_base64 ?? readable(letter.input ?? ""))),
      h(
        "div.row.buttons",
        // A batch is logged under the id of its first message.
        letter.kind === "queue"
          ? h("a.button", { href: link("function", { name, status: "failed" }) }, "Failed invocations")
          : h("a.button", { href: link("invocation", { request: event }) }, "Logs and trace"),
        moveButtons(async (kind) => (await moveAndReload(kind, { event_id: event })) && element.close()),
      ),
    ];
    const element = dialog("Dead letter", body, { wide: true });
    element.addEventListener("close", () => view.setQuery({ event: "" }));
  }

  const [bulk, summary, loss] = [h("div.row"), h("span"), h("div")];
  const list = table(view, {
    label: "Dead letters",
    async load(after) {
      const error = term() || undefined;
      const query = { function: name, error, after, limit: PAGE_ROWS, count: error && 1 };
      const page = await view.api.get("/v1/functions/{function}/dead-letters", query);
      const rows = page.dead_letters;
      if (error === (term() || undefined)) {
        const action = (/** @type {import("./move.js").Move} */ kind) => moveAndReload(kind, { error });
        fill(bulk, rows.length > 0 && moveButtons(action, error ? " matching" : " all"));
        const total = page.total == null ? "Dead letters" : format.plural(page.total, "dead letter");
        fill(summary, total, page.matching && `, ${format.number(page.matching.count)} matching`);
      }
      const dropped = `Older dead letters were deleted to make room for new ones: ${format.number(page.dropped)}.`;
      fill(loss, page.dropped > 0 && notice("warn", dropped));
      return { rows, next: page.next };
    },
    refreshMillis: 5000,
    empty: () =>
      term()
        ? empty("No dead letters match", "Change or clear the search, which is case-sensitive.")
        : empty("No dead letters", "An event appears here when its last attempt fails."),
    columns: [
      {
        title: "Failed",
        cell: ({ event_id, failed_at }) =>
          h(
            "a",
            {
              href: view.href({ event: event_id }),
              onclick: (/** @type {Event} */ click) => (click.preventDefault(), show(event_id)),
            },
            ago(failed_at),
          ),
      },
      { title: "Error", class: "wide", cell: ({ error }) => errorCell(error, term()) },
      { title: "Source", class: "optional", cell: ({ topic, kind }) => text(topic ?? kind, 30) },
      { title: "Key", class: "optional", cell: ({ key }) => key && text(key, 30) },
      { title: "Attempts", class: "number optional", cell: ({ attempts }) => attempts },
      can("admin") && {
        title: "Actions",
        class: "actions",
        cell: ({ event_id }) => moveButtons((kind) => moveAndReload(kind, { event_id }), "", event_id),
      },
    ],
  });
  const search = input("error", {
    class: "exact",
    type: "search",
    placeholder: "Search errors",
    "aria-label": "Search errors",
  });
  list.prepend(filters(view, search, list.restart));
  const event = view.query.get("event");
  if (event) show(event);
  const about = [summary, " · ", h("a", { href: link("function", { name }) }, "Open the function")];
  return [header(name, { parent: ["Queues", link("queues")], about, actions: bulk }), loss, list];
}
