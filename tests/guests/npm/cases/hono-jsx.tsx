// hono: a JSX page with an asynchronous component, and context storage
/** @jsxRuntime automatic @jsxImportSource hono/jsx */
import { Hono } from "hono";
import { contextStorage, getContext } from "hono/context-storage";

async function Greeting({ names }: { names: string[] }) {
  await new Promise((resolve) => setTimeout(resolve, 5));
  return <ul title={getContext().req.path}>{names.map((name) => <li key={name}>{name}</li>)}</ul>;
}

const app = new Hono();
app.use(contextStorage());
app.get("/", (c) => c.html(<Greeting names={["Ada", "<Bob>"]} />));

export default app;
