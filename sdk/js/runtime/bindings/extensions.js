// The additions of the extended engine. The generated declared.js imports this file.
export { durableObjects, runObject } from "./durable-objects/index.js";
export { entrypoints, service } from "./services/index.js";

import "./websockets/index.js";
