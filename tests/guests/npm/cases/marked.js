// marked: Markdown to HTML
import { marked } from "marked";

export default { fetch: () => new Response(marked.parse("# Título\n\n*a* [b](/c)\n\n| x |\n|---|\n| `<y>` |\n")) };
