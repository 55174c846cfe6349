// resend: send an email
import { Resend } from "resend";

export default {
  async fetch(_request, env) {
    const resend = new Resend(env.API_KEY, { baseUrl: env.SERVICE_URL });
    const { data } = await resend.emails.send({
      from: "a@example.com",
      to: "b@example.com",
      subject: "Hi",
      html: "<p>é",
    });
    return new Response(data.id);
  },
};
