/**
 * A message board built with htmx. The back end publishes HTML fragments, and the page receives them on one
 * SSE stream. The event name selects the list that a fragment is added to.
 */
import { readFile } from "node:fs/promises";
import { file, jangada, jangadaUrl, serve } from "../back-end.js";

const STREAM = `${jangadaUrl}/stream?topic=board/questions&topic=board/news&event=name&format=raw&last=20`;

/**
 * Escapes user input for HTML, because htmx inserts each published message into the page as raw HTML. For the
 * same reason, users must not be allowed to publish to these topics directly.
 * @param {string} text
 */
const escaped = (text) => text.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);

/**
 * Returns a route that publishes the submitted text as an HTML list item.
 * @param {string} topic
 * @param {string} event
 * @returns {import("../back-end.js").Route}
 */
const publishTo = (topic, event) => async (form) => {
  await jangada("/topic/messages", { topic, event }, `<li>${escaped(form.get("text") ?? "")}</li>`);
  return new Response(null, { status: 204 });
};

serve({
  "GET /": async () => {
    const page = await readFile(new URL("index.html", import.meta.url), "utf8");
    return new Response(page.replace("STREAM_URL", escaped(STREAM)), {
      headers: { "Content-Type": "text/html" },
    });
  },
  "GET /htmx.js": file(import.meta.resolve("htmx.org/dist/htmx.min.js")),
  "GET /sse.js": file(import.meta.resolve("htmx.org/dist/ext/hx-sse.min.js")),
  "POST /questions": publishTo("board/questions", "question"),
  "POST /news": publishTo("board/news", "news"),
});
