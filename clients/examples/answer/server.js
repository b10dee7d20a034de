/** A streamed answer. The back end queues the question, and worker.js writes the answer to a topic. */
import { randomUUID } from "node:crypto";
import { topic } from "jangada";
import { file, jangada, serve } from "../back-end.js";

/** @type {Map<string, string>} The questions by their ids, in place of your database. An id is its answer's secret. */
const questions = new Map();

serve({
  "GET /": file(new URL("index.html", import.meta.url)),

  "POST /ask": async (form) => {
    const id = randomUUID();
    const question = form.get("question") ?? "";
    const answers = topic`answers/${id}`;
    const publish = [
      { topic: "questions", payload: JSON.stringify({ topic: answers, question }) },
      { topic: answers, payload: "Waiting for a worker…", event: "queued" },
    ];
    await jangada("/transactions", {}, { publish });
    questions.set(id, question);
    setTimeout(() => questions.delete(id), 3_600_000);
    return new Response(null, { status: 303, headers: { Location: `/?id=${id}` } });
  },

  "POST /ticket": async (form) => {
    const id = form.get("id") ?? "";
    if (!questions.has(id)) return new Response("This answer is no longer kept.", { status: 404 });
    const { url } = await jangada("/tickets", {}, { topics: [topic`answers/${id}`] });
    return Response.json({ question: questions.get(id), url });
  },
});
