// jsonwebtoken: sign and verify with HS256
import jwt from "jsonwebtoken";

export default {
  fetch() {
    const token = jwt.sign({ foo: "bär", iat: 1 }, "shhhhh");
    const forged = jwt.verify(token, "wrong", (error) => error.message);
    return Response.json([token, jwt.verify(token, "shhhhh"), forged]);
  },
};
