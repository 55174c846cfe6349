// Access: the namespace's API keys, and how its end users sign in.
import { can, header, namespace, tabs } from "../../ui.js";
import { keyCommands, keysCard } from "./keys.js";
import { providersCard, walletsCard } from "./sign-in.js";

/** @param {View} view */
export default function access(view) {
  const { current, element } = tabs(view, { keys: "API keys", users: can("read") && "End-user sign-in" });
  const keys = () => (can("admin", "keys", "observer") ? keysCard(view, namespace()) : keyCommands(namespace()));
  return [
    header("Access", { about: `Who can call the namespace ${namespace()}.` }),
    element,
    current === "keys" ? keys() : [providersCard(view), walletsCard(view)],
  ];
}
