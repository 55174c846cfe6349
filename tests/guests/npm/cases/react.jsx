// react, react-dom: render a page with Suspense to a stream
import React, { Suspense, use } from "react";
import { renderToReadableStream, renderToString } from "react-dom/server";

const Late = ({ text }) => <p>{use(text)}</p>;

export default {
  async fetch() {
    const text = new Promise((resolve) => setTimeout(resolve, 5, "naïve & <late>"));
    const stream = await renderToReadableStream(
      <main title={renderToString(<b>bold</b>)}>
        <Suspense fallback="Loading"><Late text={text} /></Suspense>
      </main>,
    );
    await stream.allReady;
    return new Response(stream, { headers: { "content-type": "text/html" } });
  },
};
