// mustache: render a template
import Mustache from "mustache";

export default {
  fetch: () => new Response(Mustache.render("{{#names}}<b>{{.}}</b>{{/names}}", { names: ["Moe", "<Larry>"] })),
};
