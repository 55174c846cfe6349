// qs: nested query strings
import qs from "qs";

export default {
  fetch: () => Response.json([qs.parse("a[b][]=1&a[b][]=%C3%A9"), qs.stringify({ a: { b: ["c d"] } })]),
};
