// decimal.js: exact arithmetic
import Decimal from "decimal.js";

export default {
  fetch: () => Response.json([new Decimal(0.1).plus(0.2), Decimal.sqrt(2), new Decimal("1.005").toFixed(2)]),
};
