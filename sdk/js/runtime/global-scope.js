// The members of the global object that belong to no other API: its events, `reportError` and `navigator`.
import { console } from "./console.js";
import { globalEvents, isUnhandled } from "./events.js";

export const addEventListener = globalEvents.addEventListener.bind(globalEvents);
export const removeEventListener = globalEvents.removeEventListener.bind(globalEvents);
export const dispatchEvent = globalEvents.dispatchEvent.bind(globalEvents);

export function reportError(error) {
  if (isUnhandled(error)) console.error(error);
}

export const navigator = {
  userAgent: "Orama",
  platform: "",
  hardwareConcurrency: 1,
  language: "en-US",
  languages: Object.freeze(["en-US"]),
};
