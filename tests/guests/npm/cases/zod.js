// zod: parse valid and invalid data
import * as z from "zod";

const User = z.object({ email: z.email(), site: z.url(), age: z.coerce.number().min(18) });

export default {
  fetch() {
    const valid = User.parse({ email: "ada@example.com", site: "https://example.com", age: "36" });
    return Response.json([valid, z.prettifyError(User.safeParse({ email: "ada", site: "x", age: 3 }).error)]);
  },
};
