/** Compresses lists of messages for the clients that accept it. */
import type { IncomingMessage } from "node:http";
import { promisify } from "node:util";
import { brotliCompress, constants, gzip } from "node:zlib";
import type { FastifyReply } from "fastify";
import { FairQueue } from "../../../common/fair-queue.ts";
import { preferredCoding } from "./request/accept.ts";
import { isCrossSite } from "./request/origins.ts";

/** A smaller body fits in one packet anyway. */
const BYTES_MIN = 1_400;
const BROTLI = { params: { [constants.BROTLI_PARAM_QUALITY]: 5, [constants.BROTLI_PARAM_LGWIN]: 18 } };
const COMPRESSORS = {
  br: (body: string | Buffer) => promisify(brotliCompress)(body, BROTLI),
  gzip: (body: string | Buffer) => promisify(gzip)(body),
};

/**
 * Returns the coding for a response, or `null` for none. A cross-site request with a cookie gets none. Another site
 * could otherwise guess a secret from the size of responses that also have its own text (the BREACH attack).
 */
export function codingFor(request: IncomingMessage): keyof typeof COMPRESSORS | null {
  const { cookie, "accept-encoding": accepted, "sec-fetch-site": site } = request.headers;
  if (cookie !== undefined && (site === "cross-site" || isCrossSite(request))) return null;
  return preferredCoding(accepted, ["br", "gzip"]);
}

export class Compression {
  /** Compresses one body at a time, because the log's syncs need the same few threads. */
  readonly #turns = new FairQueue(1);

  /** Returns the body to send, and sets its headers. */
  async encoded(reply: FastifyReply, user: string, body: string | Buffer): Promise<string | Buffer> {
    reply.header("Vary", [reply.getHeader("Vary") ?? [], "Accept-Encoding"].flat().join(", "));
    const coding = body.length < BYTES_MIN ? null : codingFor(reply.request.raw);
    if (coding === null) return body;
    const compressed = await this.#turns.run(user, async () =>
      reply.raw.destroyed ? body : COMPRESSORS[coding](body),
    );
    reply.header("Content-Encoding", coding);
    return compressed;
  }
}
