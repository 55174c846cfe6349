// sanitize-html: remove scripts and styles
import sanitizeHtml from "sanitize-html";

const dirty = '<a href="javascript:x()" onclick="y()">a</a><script>z()</script><p style="color:red;top:0">b</p>';
const options = { allowedAttributes: { a: ["href"], p: ["style"] }, allowedStyles: { p: { color: [/^red$/] } } };

export default { fetch: () => new Response(sanitizeHtml(dirty, options)) };
