import { Form, createCookie, redirect } from "react-router";

const cookie = createCookie("name", { secrets: ["only for this test"] });

export async function loader({ request, context }) {
  const name = await cookie.parse(request.headers.get("Cookie"));
  return { text: `${context.env.GREETING}, ${name ?? "stranger"}` };
}

export async function action({ request }) {
  const name = (await request.formData()).get("name");
  return redirect("/", { status: 303, headers: { "Set-Cookie": await cookie.serialize(name) } });
}

export default function Home({ loaderData }) {
  return (
    <Form method="post">
      <h1>{loaderData.text}</h1>
      <input name="name" />
    </Form>
  );
}
