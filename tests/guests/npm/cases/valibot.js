// valibot: parse valid and invalid data
import * as v from "valibot";

const Login = v.object({ email: v.pipe(v.string(), v.email()), password: v.pipe(v.string(), v.minLength(8)) });

export default {
  fetch() {
    const valid = v.parse(Login, { email: "jane@example.com", password: "12345678" });
    return Response.json([valid, v.flatten(v.safeParse(Login, { email: "", password: "" }).issues)]);
  },
};
