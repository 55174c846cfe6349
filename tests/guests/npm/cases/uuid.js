// uuid: versions 4, 5 and 7
import { v4, v5, v7, version } from "uuid";

export default { fetch: () => Response.json([version(v4()), v5("https://example.com", v5.URL), version(v7())]) };
