// Sends the messages in a request's body. As a consumer it records each delivery, and then does what the message's
// `plan` says for that attempt.
export default {
  async fetch(request, env) {
    try {
      await env.JOBS.sendBatch(await request.json());
      return new Response("sent");
    } catch (error) {
      return new Response(error.message, { status: 400 });
    }
  },

  async message(_, env) {
    await env.DB.exec("INSERT INTO seen (queue) VALUES ('topic')");
  },

  async queue(batch, env, ctx) {
    const insert = env.DB.prepare("INSERT INTO seen VALUES (?, ?, ?, ?, ?, ?, ?)");
    const row = ({ id, body, attempts }) =>
      insert.bind(env.LABEL, batch.queue, id, body.n, attempts, batch.messages.length, Date.now());
    await env.DB.batch(batch.messages.map(row));
    for (const message of batch.queue === "jobs" ? batch.messages : []) {
      const { n, plan } = message.body;
      const step = plan?.[message.attempts - 1];
      if (step === "ack" || step === "retry") message[step]();
      if (step === "later") message.retry({ delaySeconds: 2 });
      if (step === "retryAll") batch.retryAll();
      if (step === "throw") throw new Error("on purpose");
      if (step === "reject") ctx.waitUntil(Promise.reject(new Error("in the background")));
      if (step === "chain" && n > 1) await env.JOBS.send({ n: n - 1, plan });
      while (step === "wait" && !(await env.DB.prepare("SELECT 1 FROM gate").first()))
        await new Promise((resolve) => setTimeout(resolve, 200));
    }
  },
};
