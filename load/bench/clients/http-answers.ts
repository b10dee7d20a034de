/** A minimal HTTP response parser for load generators. It finds only each response's end and status. */

const HEAD_BYTES_MAX = 16 * 1024;
const HEAD_END = "\r\n\r\n";
const LAST_CHUNK = "\r\n0\r\n\r\n";

/** Returns the end of the first response in `text`, or -1 if it is incomplete. Throws if it has no framing. */
function answerEnd(text: string, headEnd: number): number {
  const head = text.slice(0, headEnd);
  const bodyAt = headEnd + HEAD_END.length;
  const length = /\r\ncontent-length: *(\d+)/i.exec(head)?.[1];
  if (length !== undefined) {
    const end = bodyAt + Number(length);
    return text.length < end ? -1 : end;
  }
  if (!/\r\ntransfer-encoding: *chunked/i.test(head)) throw new Error(`an answer without length:\n${head}`);
  // JSON bodies contain no raw line breaks, so the first match is the terminating chunk.
  const lastChunkAt = text.indexOf(LAST_CHUNK, headEnd + 2);
  return lastChunkAt < 0 ? -1 : lastChunkAt + LAST_CHUNK.length;
}

export const statusOf = (answer: string): number => Number(answer.slice(9, 12));

/** Splits the bytes of one connection into HTTP responses. */
export class AnswerReader {
  #rest = "";

  /** Takes bytes as latin1 text, and returns the status codes of the responses that are now complete. */
  feed(text: string): number[] {
    return this.take(text).map(statusOf);
  }

  /** Like `feed`, but returns the full responses. */
  take(text: string): string[] {
    this.#rest += text;
    const answers: string[] = [];
    for (;;) {
      const headEnd = this.#rest.indexOf(HEAD_END);
      if (headEnd < 0 && this.#rest.length > HEAD_BYTES_MAX) throw new Error("an answer's head has no end");
      const end = headEnd < 0 ? -1 : answerEnd(this.#rest, headEnd);
      if (end < 0) return answers;
      answers.push(this.#rest.slice(0, end));
      this.#rest = this.#rest.slice(end);
    }
  }
}
