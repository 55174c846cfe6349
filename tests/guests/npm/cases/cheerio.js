// cheerio: query and change HTML
import * as cheerio from "cheerio";

export default {
  fetch() {
    const $ = cheerio.load('<h2 class="title">Hello &eacute;</h2><ul><li>a<li>b</ul>');
    $("h2.title").addClass("welcome");
    return Response.json([$("li:nth-child(2)").text(), $.html()]);
  },
};
