// lodash: group, merge and clone
import _ from "lodash";

export default {
  fetch: () =>
    Response.json([
      _.groupBy([6.1, 4.2, 6.3], Math.floor),
      _.merge(_.cloneDeep({ a: [{ b: 2 }] }), { a: [{ c: 3 }] }),
      _.kebabCase("déjà Vu"),
    ]),
};
