// scripts/lint-js checks that these types accept and reject the right code.
import type { Env, Handlers } from "orama";

declare module "orama" {
  interface Env {
    DECLARED: string;
  }
}

// What `wrangler types` generates.
declare global {
  namespace Cloudflare {
    interface Env {
      GENERATED: "yes";
    }
  }
}

export const names = (env: Env) => [
  env.DB.prepare(env.DECLARED + env.GENERATED),
  // @ts-expect-error: it is not declared.
  env.MISSPELLED,
];

export const all = {
  fetch(_request, env) {
    // @ts-expect-error: the type parameter replaces `Env`.
    env.DECLARED;
    return new Response(env.SITE);
  },
  message: (event) => event.data.id,
  scheduled: (controller) => controller.cron,
  queue(batch) {
    for (const message of batch.messages) {
      // @ts-expect-error: the body has the type of the first parameter.
      message.body.name;
      message.retry({ delaySeconds: message.attempts * message.body.id });
    }
    batch.ackAll();
  },
  workflow: (input) => input.id,
  open() {},
  frame() {},
  close() {},
} satisfies Required<Handlers<{ id: number }, { SITE: string }>>;

// @ts-expect-error: there is no such handler.
export const unknown = { email() {} } satisfies Handlers;
