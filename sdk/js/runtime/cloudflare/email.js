// The module `cloudflare:email`, so that an application with an optional email feature can load.
import { absent } from "../platform.js";

export const EmailMessage = absent("EmailMessage of cloudflare:email", "call an email service's HTTP API with fetch");
