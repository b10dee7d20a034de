/**
 * The worker that generates answers and publishes them word by word. Any number of workers can run, and it is
 * safe for one to crash or stall at any point.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Jangada } from "jangada";

const { JANGADA_URL, JANGADA_USER = "", JANGADA_PASSWORD = "" } = process.env;
const jangada = new Jangada(JANGADA_URL, { user: JANGADA_USER, password: JANGADA_PASSWORD });
const ANSWERS_AT_A_TIME = 4;

/**
 * Yields an answer word by word. This simulates a language model, or any job that streams its output.
 * @param {string} question
 * @param {AbortSignal} signal
 */
async function* model(question, signal) {
  const answer = `You asked: ${question}

Each word of this answer is a message in a topic. Reload the page now: it reads the topic from the start, catches up, \
and goes on with the next word. The last message is marked as the end, and there the stream stops.`;
  for (const word of answer.split(/(?=\s)/)) {
    await sleep(100, undefined, { signal });
    yield word;
  }
}

/** @param {import("jangada").Job} job */
async function write(job) {
  const { topic, question } = JSON.parse(job.text());
  console.log(`Worker ${process.pid} begins attempt ${job.attempt}`);
  // Publish "start", which tells the web page to erase any partial answer from an earlier attempt. The worker
  // of that attempt cannot add more words: it has lost the job's lease, so its `job.publish` calls fail.
  await job.publish(topic, job.attempt, { event: "start" });
  for await (const word of model(question, job.signal)) await job.publish(topic, word);
  // Publish the end marker and acknowledge the job in one transaction, so that a completed answer is never
  // generated again.
  await job.done({ publish: [{ topic, payload: "", end: true }] });
}

/**
 * Ends a question's answer stream with an error message, after every attempt to answer it has failed.
 * Otherwise the web page would wait forever.
 * @param {import("jangada").Job} job
 */
async function giveUp(job) {
  const { topic } = JSON.parse(job.text());
  const payload = "The answer broke off. Please ask again.";
  await job.done({ publish: [{ topic, payload, event: "failed", end: true }] });
}

/**
 * Runs `handle` for each job of a consumer, and schedules a retry if it throws.
 * @param {string} consumer
 * @param {(job: import("jangada").Job) => Promise<void>} handle
 */
async function work(consumer, handle) {
  for await (const job of jangada.consume(consumer)) {
    try {
      await handle(job);
    } catch (error) {
      if (job.signal.aborted) console.log(`Worker ${process.pid} has lost its lease`);
      else await job.retry({ reason: error });
    }
  }
}

await Promise.all([
  ...Array.from({ length: ANSWERS_AT_A_TIME }, () => work("questions", write)),
  work("unanswered", giveUp),
]);
