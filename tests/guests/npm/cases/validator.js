// validator: check and normalize strings
import validator from "validator";

export default {
  fetch: () =>
    Response.json([
      validator.isEmail("foo@bar.com"),
      validator.isURL("no url"),
      validator.normalizeEmail("A.B+c@GMail.com"),
    ]),
};
