// yaml: parse and stringify
import { parse, stringify } from "yaml";

export default { fetch: () => new Response(stringify(parse("a: &x [1, true, ~]\nb: *x\nc: |\n  two\n  lines\n"))) };
