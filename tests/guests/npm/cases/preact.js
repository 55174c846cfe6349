// preact, preact-render-to-string: render 300 nested components
import { h } from "preact";
import { render } from "preact-render-to-string";

const Nested = ({ depth }) => h("div", { "data-depth": depth }, depth > 0 ? h(Nested, { depth: depth - 1 }) : "<end>");

export default { fetch: () => new Response(render(h(Nested, { depth: 300 }))) };
