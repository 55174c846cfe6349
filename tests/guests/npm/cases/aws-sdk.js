// @aws-sdk/client-s3: put and get an object
import { GetObjectCommand, PutObjectCommand, S3Client } from "@aws-sdk/client-s3";

export default {
  async fetch(_request, env) {
    const credentials = { accessKeyId: "id", secretAccessKey: env.API_KEY };
    const s3 = new S3Client({ region: "auto", endpoint: env.SERVICE_URL, forcePathStyle: true, credentials });
    await s3.send(new PutObjectCommand({ Bucket: "bucket", Key: "a", Body: "content" }));
    const { Body } = await s3.send(new GetObjectCommand({ Bucket: "bucket", Key: "a" }));
    return new Response(await Body.transformToString());
  },
};
