// The messages of a named queue's failed batch.
import { button, can, card, empty, h, link, table, text } from "../../ui.js";
import { move } from "./move.js";

/**
 * An invocation names only its first message. The others become dead letters at the same moment.
 * @param {View} view @param {string} name of the function @param {Schemas["DeadLetter"]} [first] if it is a dead letter
 */
export function failedBatch(view, name, first) {
  const all = h("a", { href: link("queues", { function: name }) }, "All dead letters");
  if (!first) return card("Messages", "Each message of the batch is retried, and then kept as a dead letter.", all);
  const range = { since: first.failed_at, until: new Date(Date.parse(first.failed_at) + 1).toJSON() };
  const list = table(view, {
    label: "Messages",
    async load(after) {
      const query = { function: name, ...range, input: 1, after, limit: 50 };
      const { dead_letters, next } = await view.api.get("/v1/functions/{function}/dead-letters", query);
      return { rows: dead_letters, next };
    },
    empty: empty("No dead letters", "They have been retried or discarded."),
    columns: [
      {
        title: "Message",
        cell: ({ event_id }) => h("a.mono", { href: link("queues", { function: name, event: event_id }) }, event_id),
      },
      {
        title: "Body",
        class: "wide",
        cell: ({ kind, input }) =>
          kind === "queue" && input && h("span.mono", text(JSON.parse(input).messages[0].body, 120)),
      },
      { title: "Attempts", class: "number optional", cell: ({ attempts }) => attempts },
    ],
  });
  const retry = async () => (await move(view, name, "retry", range)) && list.restart();
  const actions = [all, can("admin") && button("Retry messages", retry, { icon: "retry", kind: "small primary" })];
  return card("Messages that became dead letters at that moment", list, actions);
}
