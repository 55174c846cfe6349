// bcryptjs: hash and compare passwords
import bcrypt from "bcryptjs";

export default {
  async fetch() {
    const hash = await bcrypt.hash("B4c0/\\/", 10);
    const passwords = ["", "pässwörd 🔑", "x".repeat(100), "a\0b", "\ud800"];
    return Response.json([
      await bcrypt.compare("B4c0/\\/", hash),
      bcrypt.compareSync("not_bacon", hash),
      passwords.map((password) => bcrypt.hashSync(password, "$2a$04$abcdefghijklmnopqrstuu")),
    ]);
  },
};
