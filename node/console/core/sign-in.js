// The sign-in page.
import { field, form, input } from "../ui/form.js";
import { notice } from "../ui/page.js";
import { h } from "./dom.js";
import { brand } from "./frame.js";
import { credential, signIn } from "./session.js";

/** @param {() => void} done @param {string} [reason] why the user is here */
export function signInPage(done, reason) {
  const secret = input("credential", { type: "password", required: true });
  const hint = "An API key opens its namespace, and the admin token opens the cluster. Both stay in this tab.";
  const submit = () => signIn(secret.value.trim()).then(done);
  const currentCredential = credential("key") ? "the API key" : credential("admin") && "the admin token";
  return h(
    "main.sign-in",
    brand(),
    h(
      "div.card.padded.stack",
      h("h1", "Sign in to the console"),
      reason && notice("warn", reason),
      form([field("API key or admin token", secret, hint)], "Sign in", submit),
      currentCredential && h("a", { href: "/console/" }, `Continue with ${currentCredential}`),
    ),
    h("p.muted", "With ", h("code", "orama dev"), ", run ", h("code", "orama console"), " for a sign-in link."),
  );
}
