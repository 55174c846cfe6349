// The cluster's warnings, each with its advice and command.
import { code, h, notice, text } from "../../ui.js";

/** @param {Schemas["Warning"]} warning */
export const warningNotice = ({ severity, message, advice, command }) =>
  notice(
    severity === "problem" ? "bad" : "info",
    h("div.stack.tight", h("p", h("strong", text(message, 600)), " ", advice), command && code(command)),
  );

/** @param {Schemas["WarningList"]} list */
export const problemsOf = ({ warnings }) => warnings.filter(({ severity }) => severity === "problem");
