import { chunked, errorClass, failing, fingerprint, generator, outcome, outcomes } from "../helpers.js";

const encode = (text) => new TextEncoder().encode(text);
const rewrite = (html, selector, handlers) =>
  new HTMLRewriter().on(selector, handlers).transform(new Response(html)).text();
// biome-ignore format: a list of samples
const PIECES = [
  "<div>", "</div>", "<p class='a b' ID=x hidden>", "</p>", "<ul><li>", "<li>", "</ul>", "<br>", "<img src=a.png/>", "é😀 &amp; a < b",
  "<!-- note -->", "<script>if (a<b) '</p>'</script>", "<svg viewBox=1><a/><title>t</title></svg>", "<textarea><p></textarea>", "text",
];
const SELECTORS = [
  "*",
  "p",
  "div > p",
  "div li",
  "[src$='/']",
  ".b",
  "li:nth-child(2)",
  ":not(div)",
  "svg a",
  "script",
];
const CHANGES = [
  "before",
  "after",
  "prepend",
  "append",
  "setInnerContent",
  "replace",
  "remove",
  "removeAndKeepContent",
];

async function randomRewrite({ below, pick, text }) {
  const seen = [];
  const rewriter = new HTMLRewriter();
  for (let count = 0; count < 3; count++) {
    let whole = "";
    rewriter.on(pick(...SELECTORS), {
      async element(element) {
        seen.push([count, element.tagName, [...element.attributes], element.removed, element.namespaceURI]);
        if (below(20) === 0) await scheduler.wait(1);
        if (below(2)) element[pick(...CHANGES)]("<b>&", { html: below(2) === 1 });
        if (below(3) === 0) element.setAttribute(pick("ID", "new"), '"<é').removeAttribute(pick("class", "id"));
        if (below(9) === 0) element.tagName = "Span";
        if (below(3) === 0) await errorClass(() => element.onEndTag((tag) => void tag.before(`(${count})`)));
      },
      comments(comment) {
        comment.text += count;
      },
      // Where a text is split is unspecified.
      text(chunk) {
        whole += chunk.text;
        if (!chunk.lastInTextNode) return;
        seen.push(whole);
        chunk.after(`[${whole.length}]`);
        whole = "";
      },
    });
  }
  const body = chunked(encode(`<html>${text(PIECES, 40)}`), pick(1, 7, 4096));
  return [await rewriter.transform(new Response(body)).text(), seen];
}

export default {
  "generated documents and handlers": (_env, _ctx, seed) => {
    const random = generator(seed);
    return outcomes(Array(15).fill(random), randomRewrite);
  },
  async "the document's handlers, and the response"() {
    const seen = [];
    const original = new Response('<!DOCTYPE html PUBLIC "a"><!--b-->c', { status: 404, headers: { "x-kept": "1" } });
    const response = new HTMLRewriter()
      .onDocument({
        doctype: ({ name, publicId, systemId }) => void seen.push([name, publicId, systemId]),
        comments: (comment) => void comment.remove(),
        text: (chunk) => void chunk.replace(chunk.text.toUpperCase()),
        end: (end) => void end.append("<end>"),
      })
      .transform(original);
    const empty = new HTMLRewriter().transform(new Response(null, { status: 204 }));
    return [await response.text(), response.status, response.headers.get("x-kept"), seen, empty.body];
  },
  async "output begins before the input ends"() {
    const { readable, writable } = new TransformStream();
    writable.getWriter().write(encode("<p>"));
    const reader = new HTMLRewriter().transform(new Response(readable)).body.getReader();
    return [...(await reader.read()).value];
  },
  "a large page": async () => {
    const html = `<img src="${"x ".repeat(600_000)}">${'<a href="/a">é</a>'.repeat(3000)}`;
    return fingerprint(
      encode(await rewrite(html, "a,img", { element: (element) => void element.setAttribute("rel", "x") })),
    );
  },
  async "other encodings and streamed content"() {
    const original = new Response(Uint8Array.of(0x3c, 0x70, 0x3e, 0xe9), {
      headers: { "content-type": "text/html; charset=latin1" },
    });
    const response = new HTMLRewriter()
      .on("p", { text: (chunk) => void chunk.replace(chunk.text.toUpperCase()) })
      .transform(original);
    const element = (it) => void it.append(new Response("<i>"), { html: true }).before(new Response("<").body);
    return [[...(await response.bytes())], await rewrite("<p></p>", "p", { element })];
  },
  async errors() {
    let kept;
    const inHandler = (element) => errorClass(() => rewrite("<br>", "br", { element }));
    return [
      await errorClass(() => rewrite("", "a + b", {})),
      await inHandler((element) => void (kept = element)),
      await errorClass(() => kept.tagName),
      await inHandler((element) => element.setAttribute("a b", "")),
      await inHandler((element) => element.onEndTag(() => {})),
      await outcome(() => rewrite("<br>", "br", { element: () => Promise.reject(new RangeError("own")) })),
      await rewrite(failing(encode("<p>")), "p", {}).then(
        () => "whole",
        () => "failed",
      ),
    ];
  },
};
