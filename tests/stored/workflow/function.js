// The workflow of a stored cluster. An older release runs its first steps, and the current release the others.
import { db } from "orama";

export default {
  async workflow(_input, step) {
    const charge = (name) => step.do(name, () => db.exec`INSERT INTO effects VALUES (${name})`.then(() => 1));
    const charges = (name, length) => Promise.all(Array.from({ length }, (_, n) => charge(name + n)));
    const before = await charges("before", 20);
    await step.waitFor("go");
    return before.length + (await charges("after", 40)).length;
  },
};
