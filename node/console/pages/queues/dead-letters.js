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
  formDialog,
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

const PAGE_ROWS = 50;
const MOVES = {
  retry: { verb: "Retry", done: "queued again", effect: "will be delivered to the function's current version" },
  discard: { verb: "Discard", done: "discarded", effect: "will be deleted permanently" },
};

/** The cause of an error, without the words that every error of a function starts with. @param {string} error */
const cause = (error) =>
  error.split("\n")[0].replace(/^execution error for function .*?\): (the function exited with code \d+: )?/, "");

/** @param {View} view @param {string} name */
export function deadLetters(view, name) {
  /** @param {keyof typeof MOVES} kind @param {Schemas["DeadLetterChoice"]} choice */
  async function move(kind, choice) {
    const { verb, done, effect } = MOVES[kind];
    async function action() {
      const { count } = await view.api.post(
        `/v1/functions/{function}/dead-letters/${kind}-chosen`,
        { function: name },
        choice,
      );
      toast(`${format.plural(count, "dead letter")} ${done}`);
    }
    const [label, target] = choice.event_id ? ["event", choice.event_id] : ["dead letters of", name];
    const matching = choice.error && [" whose error contains ", h("code", text(choice.error))];
    const fields = h("p.muted", choice.event_id ? "The event" : ["Every dead letter", matching], ` ${effect}.`);
    const title = [`${verb} ${label} `, h("code", text(target)), "?"];
    const isDone = await formDialog(title, fields, verb, action, { danger: kind === "discard" });
    if (isDone) await (choice.event_id ? list.reload() : list.restart());
    return isDone;
  }

  /** @param {(kind: keyof typeof MOVES) => unknown} action */
  const moveButtons = (action, suffix = "", size = "") =>
    can("admin") && [
      button(`Retry${suffix}`, () => action("retry"), { kind: size }),
      button(`Discard${suffix}`, () => action("discard"), { kind: `danger ${size}` }),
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
        h("a.button", { href: link("invocation", { request: event }) }, "Logs and trace"),
        moveButtons(async (kind) => (await move(kind, { event_id: event })) && element.close()),
      ),
    ];
    const element = dialog("Dead letter", body, { wide: true });
    element.addEventListener("close", () => view.setQuery({ event: "" }));
  }

  const [bulk, summary, loss] = [h("div.row"), h("span"), h("div")];
  const list = table(view, {
    label: "Dead letters",
    async load(after) {
      const error = view.query.get("error") || undefined;
      const query = { function: name, error, after, limit: PAGE_ROWS };
      const page = await view.api.get("/v1/functions/{function}/dead-letters", query);
      const rows = page.dead_letters;
      if (!after && error === (view.query.get("error") || undefined)) {
        // `until` excludes dead letters that arrive after the list was shown from bulk actions.
        const until = new Date(Math.max(0, ...rows.map(({ failed_at }) => Date.parse(failed_at))) + 1).toISOString();
        fill(
          bulk,
          rows.length > 0 && moveButtons((kind) => move(kind, { error, until }), error ? " matching" : " all"),
        );
      }
      fill(summary, page.total == null ? "Dead letters" : format.plural(page.total, "dead letter"));
      const dropped = `Older dead letters were deleted to make room for new ones: ${format.number(page.dropped)}.`;
      fill(loss, page.dropped > 0 && notice("warn", dropped));
      return { rows, next: page.next };
    },
    refreshMillis: 5000,
    empty: () =>
      view.query.get("error")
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
      { title: "Error", class: "wide", cell: ({ error }) => text(cause(error), 160) },
      { title: "Source", class: "optional", cell: ({ topic, kind }) => text(topic ?? kind, 30) },
      { title: "Key", class: "optional", cell: ({ key }) => key && text(key, 30) },
      { title: "Attempts", class: "number optional", cell: ({ attempts }) => attempts },
      can("admin") && {
        title: "Actions",
        class: "actions",
        cell: ({ event_id }) => moveButtons((kind) => move(kind, { event_id }), "", "small"),
      },
    ],
  });
  const search = input("error", { type: "search", placeholder: "Search errors", "aria-label": "Search errors" });
  list.prepend(filters(view, search, list.restart));
  const event = view.query.get("event");
  if (event) show(event);
  const about = [summary, " · ", h("a", { href: link("function", { name }) }, "Open the function")];
  return [header(name, { parent: ["Queues", link("queues")], about, actions: bulk }), loss, list];
}
