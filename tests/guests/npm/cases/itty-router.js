// itty-router: routes and parameters
import { AutoRouter } from "itty-router";

const router = AutoRouter();
router.get("/:name?", ({ name = "World" }) => ({ greeting: `Hello, ${name}!` }));

export default { ...router };
