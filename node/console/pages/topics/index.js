// The Topics page: chooses a topic, and publishes on it.
import {
  can,
  card,
  code,
  empty,
  field,
  form,
  h,
  header,
  input,
  link,
  stylesheet,
  table,
  text,
  textarea,
  toast,
} from "../../ui.js";
import { listener } from "./listener.js";

await stylesheet(import.meta.resolve("./topics.css"));

/** @param {View} view */
export default function topics(view) {
  const topic = view.query.get("topic");
  if (topic) {
    const top = header(topic, { parent: ["Topics", link("topics")] });
    return [top, can("publish") && publisher(view, topic), can("read") && listener(view, topic)];
  }
  const control = input("topic", { required: true, placeholder: "orders" });
  const name = field("Topic", control, "Any name works: topics need not be created.");
  const chooser = form(name, "Open topic", ({ topic }) => view.go(link("topics", { topic })));
  const active = () =>
    table(view, {
      label: "Topics",
      load: async () => (await view.api.get("/v1/pubsub/topics")).topics,
      columns: [
        {
          title: "Topic",
          class: "wide",
          cell: (topic) => h("a", { href: link("topics", { topic }) }, text(topic, 1024)),
        },
      ],
      search: (topic) => topic,
      empty: empty(
        "No topic has WebSocket subscribers",
        "A topic is listed while a client subscribes to it:",
        code("orama pubsub subscribe orders"),
      ),
      refreshMillis: 5000,
    });
  return [
    header("Topics", {
      about: "Listen to a topic, and publish on it. A function's Triggers tab lists the topics that invoke it.",
    }),
    h("div.card.padded", chooser),
    can("read") && card("Topics with WebSocket subscribers", active()),
  ];
}

/** @param {View} view @param {string} topic */
function publisher(view, topic) {
  const message = textarea("message", "", { rows: 3, required: true, dir: "auto", placeholder: '{"id": 7}' });
  const publish = async () => {
    const data_base64 = new TextEncoder().encode(message.value).toBase64();
    await view.api.post("/v1/pubsub/publish", {}, { topic, data_base64 });
    toast("Message published");
  };
  const fields = field("Message", message, "Subscribers receive it, and it fires the topic's triggers.");
  return h("div.card.padded", form(fields, "Publish", publish));
}
