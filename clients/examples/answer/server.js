/**
 * The back end of the streamed-answer example. It queues each question as a job, and worker.js publishes the
 * answer to a topic.
 */
import { randomUUID } from "node:crypto";
import { topic } from "jangada";
import { file, jangada, serve } from "../back-end.js";

/**
 * The questions by id. This map stands in for your database. Anyone who knows an id can read its answer.
 * @type {Map<string, string>}
 */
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
