/** Publishes numbers to a topic over HTTP, one after the other at a steady pace. */
import { delay } from "../../../load/lib/support.ts";

const PACE_MS = 50;
const ANSWER_TIMEOUT_MS = 15_000;

/** An HTTP status, or "none" if the connection ended without a response. */
export type Answer = number | "none";

export interface Published {
  readonly text: string;
  /** The outcome of each attempt, in order. */
  readonly answers: readonly Answer[];
}

async function publishOnce(url: string, text: string, headers: Record<string, string>): Promise<Answer> {
  const signal = AbortSignal.timeout(ANSWER_TIMEOUT_MS);
  return fetch(url, { method: "POST", body: text, headers, signal }).then(
    async (answer) => {
      await answer.arrayBuffer();
      return answer.status;
    },
    () => "none",
  );
}

/** The number of messages that must be acknowledged after all nodes are back. */
export const AFTERWARDS = 10;

/**
 * Publishes until `AFTERWARDS` messages have been acknowledged since `isBack` became true. With `again`, each message has an
 * Idempotency-Key and is retried until it is acknowledged. Otherwise each is sent once.
 */
export async function publishSteadily(
  url: string,
  again: boolean,
  isBack: () => boolean,
): Promise<readonly Published[]> {
  const published: Published[] = [];
  let left = AFTERWARDS;
  while (left > 0) {
    const text = String(published.length);
    const headers: Record<string, string> = again ? { "Idempotency-Key": `${url} ${text}` } : {};
    const answers: Answer[] = [];
    const wasBack = isBack();
    do {
      answers.push(await publishOnce(url, text, headers));
      await delay(PACE_MS);
    } while (again && answers.at(-1) !== 201);
    published.push({ text, answers });
    if (wasBack && answers.at(-1) === 201) left -= 1;
  }
  return published;
}
