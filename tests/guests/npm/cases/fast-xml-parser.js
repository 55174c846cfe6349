// fast-xml-parser: parse a feed
import { XMLParser } from "fast-xml-parser";

const xml = '<rss version="2.0"><item><title>A &amp; B</title></item><item><![CDATA[<c>]]></item></rss>';

export default { fetch: () => Response.json(new XMLParser({ ignoreAttributes: false }).parse(xml)) };
