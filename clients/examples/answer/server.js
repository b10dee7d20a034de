/** A streamed answer. The back end writes it to a topic, so it goes on whether or not a page is reading. */
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { file, jangada, serve } from "../back-end.js";

/** @type {Map<string, string>} The questions by their ids, in place of your database. An id is its answer's secret. */
const questions = new Map();

/**
 * This stands in for a language model, or for any job that reports as it goes.
 * @param {string} question
 */
async function* model(question) {
  const answer = `You asked: ${question}

Each word of this answer is a message in a topic. Reload the page now: it reads the topic from the start, catches up, \
and goes on with the next word. The last message is marked as the end, and there the stream stops.`;
  for (const word of answer.split(/(?=\s)/)) {
    await sleep(100);
    yield word;
  }
}

/**
 * @param {string} topic
 * @param {string} question
 */
async function write(topic, question) {
  let last = "";
  try {
    // Each publish is awaited, which keeps the words in order.
    for await (const word of model(question)) await jangada("/topic/messages", { topic }, word);
  } catch (error) {
    console.error(error);
    last = "\n\nThe answer broke off. Please ask again.";
  }
  // A failed answer needs its end too, or the page waits for ever.
  await jangada("/topic/messages", { topic, end: "true" }, last);
}

serve({
  "GET /": file(new URL("index.html", import.meta.url)),

  "POST /ask": (form) => {
    const id = randomUUID();
    const question = form.get("question") ?? "";
    questions.set(id, question);
    // Jangada keeps messages for a day, and an id must not outlast its answer.
    setTimeout(() => questions.delete(id), 3_600_000);
    write(`answers/${id}`, question).catch(console.error);
    return new Response(null, { status: 303, headers: { Location: `/?id=${id}` } });
  },

  "POST /ticket": async (form) => {
    const id = form.get("id") ?? "";
    if (!questions.has(id)) return new Response("This answer is no longer kept.", { status: 404 });
    const { url } = await jangada("/tickets", {}, { topics: [`answers/${id}`] });
    return Response.json({ question: questions.get(id), url });
  },
});
