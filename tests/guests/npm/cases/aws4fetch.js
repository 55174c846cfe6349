// aws4fetch: sign a URL and a request
import { AwsClient } from "aws4fetch";

export default {
  async fetch(_request, env) {
    const aws = new AwsClient({ accessKeyId: "id", secretAccessKey: env.API_KEY, service: "s3", region: "auto" });
    const signed = await aws.sign(`${env.SERVICE_URL}/bucket/a`, {
      aws: { signQuery: true, datetime: "20260101T000000Z" },
    });
    const response = await aws.fetch(`${env.SERVICE_URL}/bucket/a`);
    return Response.json([signed.url, await response.text()]);
  },
};
