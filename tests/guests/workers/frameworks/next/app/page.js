import { cookies } from "next/headers";
import Link from "next/link";
import Form from "./form.js";

export default async function Home() {
  const name = (await cookies()).get("name")?.value ?? "stranger";
  return (
    <main>
      <h1>{`${process.env.GREETING}, ${name}`}</h1>
      <Form />
      <Link href="/about">About</Link>
    </main>
  );
}
