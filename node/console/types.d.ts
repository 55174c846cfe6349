// Types that all modules share. scripts/lint-js generates "openapi" from docs/reference/openapi.json.
import type { components, paths } from "openapi";

type Json<T> = T extends { content: { "application/json": infer Body } } ? Body : never;
type Route<M extends string> = { [P in keyof paths]: paths[P] extends Record<M, object> ? P : never }[keyof paths];
type Operation<P extends keyof paths, M> = paths[P][M & keyof paths[P]];
type Value = string | number | bigint | null | undefined;
type Names<T, Source extends string> = T extends { parameters: { [_ in Source]?: infer All } }
  ? [NonNullable<All>] extends [never]
    ? never
    : keyof NonNullable<All>
  : never;
type Params<T> = Record<Names<T, "path">, Value> & Partial<Record<Names<T, "query">, Value>>;
type Body<T> = T extends { requestBody?: infer Request } ? Partial<Json<Request>> : never;
type Success<T> = T extends { responses: infer All } ? Json<All[keyof All & (200 | 201 | 202)]> : never;
type Call<M extends string> = <P extends Route<M>>(
  path: P,
  params?: Params<Operation<P, M>>,
  body?: Body<Operation<P, M>>,
) => Promise<Success<Operation<P, M>>>;
type Tag<S> = S extends `${infer Name}.${string}` ? Name : S;

declare global {
  /** The bodies of the API by name, such as `Schemas["FunctionInfo"]`. */
  type Schemas = components["schemas"];
  type Query = Record<string, Value>;
  type Child = Node | Value | boolean | Child[];
  type Attributes = { [name: string]: unknown; style?: Record<string, string | number> };
  type ElementOf<S> = HTMLElementTagNameMap[Tag<S> & keyof HTMLElementTagNameMap];
  type Tone = "good" | "warn" | "bad" | "info" | "neutral";
  /** A scope of the API key, `operator` for an operator with full access, or `observer` for any operator. */
  type Permission = Schemas["Scope"] | "operator" | "observer";

  interface SendOptions {
    params?: Query;
    body?: BodyInit;
    headers?: Record<string, string>;
    /** Reports the upload of a `FormData`, and lets it be cancelled. */
    onProgress?: (fraction: number) => void;
  }

  /** `params` fills the `{captures}` of the path. The rest becomes the query, without empty values. */
  interface Api {
    get: Call<"get">;
    post: Call<"post">;
    put: Call<"put">;
    patch: Call<"patch">;
    delete: Call<"delete">;
    /** For bodies that are not JSON. */
    send(method: string, path: keyof paths, options?: SendOptions): Promise<Response>;
    /** Opens a WebSocket, which is closed when the view is left. */
    socket(path: keyof paths, params: Query): WebSocket;
    /** A client that also stops at this signal. */
    until(signal: AbortSignal): Api;
  }

  /** One visit of a page. */
  interface View {
    /** The parameters of the current URL. */
    query: URLSearchParams;
    /** Aborted when the view is left. */
    signal: AbortSignal;
    /** Sends the admin token to `/v1/admin/`, and the API key elsewhere. */
    api: Api;
    /** Always sends the admin token. */
    operatorApi: Api;
    /** The current URL with these parameters changed. An empty value removes a parameter. */
    href(changes: Query): string;
    /** Changes parameters of the URL without rendering the page again. */
    setQuery(changes: Query): void;
    go(href: string, options?: { replace?: boolean }): void;
    reload(): void;
    /** Runs a task repeatedly, with this pause between runs, while the view is open and the tab is visible. */
    every(millis: number, task: () => unknown): void;
  }

  interface Column<Row> {
    title: string;
    /** A string is shown with `text()`. */
    cell(row: Row): Child;
    /** `number` and `actions` are aligned right, `wide` wraps, and `optional` is hidden on narrow screens. */
    class?: string;
    /** Makes the column sortable, if all rows are loaded at once. */
    sort?(row: Row): string | number | bigint;
  }

  interface JSON {
    rawJSON(text: string): unknown;
  }
}
