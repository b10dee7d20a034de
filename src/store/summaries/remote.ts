/**
 * Lets an edge or a worker process, which has no files, use the summaries and the background scans of its
 * member. This file has both ends of the three RPCs:
 *
 *     series-index    Lists a topic's summary files.
 *     series-summary  Returns the parts of a summary file that overlap a range of positions.
 *     series-scan     Extracts readings, as `SeriesStore.scan` does.
 *
 * All three only save time. If one fails, because the member has another version of summaries or the connection is
 * lost, the edge fetches the messages instead.
 */
import { ByteReader } from "../../base/codec/byte-reader.ts";
import { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { ReadableStore } from "../message-store.ts";
import {
  overlap,
  type PositionRange,
  type ScannedPage,
  type ScanPlan,
  type ScanResult,
} from "../series/scan.ts";
import type { TopicIndex } from "../series/source.ts";
import { SUMMARY_VERSION, type SummaryName, type SummaryPart } from "../series/summary-format.ts";
import type { SeriesStore } from "../series-store.ts";

type Params = Readonly<Record<string, unknown>>;
type Handler = (params: Params) => Promise<{ readonly bytes: Uint8Array }>;

/** What every request has. The member must have stored the messages up to the position `through`. */
interface Request extends PositionRange {
  readonly topicId: number;
}

interface ScanRequest extends Request {
  readonly ranges: readonly PositionRange[];
  readonly plan: ScanPlan;
}

/** A response is JSON, followed by a binary attachment for each summary part or scanned page. */
interface Response<Content> {
  readonly content: Content;
  readonly attachments: readonly Uint8Array[];
}

interface ListedIndex {
  readonly key: string;
  readonly summaries: readonly SummaryName[];
  /**
   * The position of the topic's newest message that retention or disk damage has removed at the member. The
   * edge must not use cached statistics that include it or an earlier message.
   */
  readonly trimmedThrough: number;
}

interface ListedScan {
  readonly pages: readonly Omit<ScannedPage, "numbers">[];
  readonly next: number;
}

/** JSON has no `Infinity`, which stands for "never" in a scan's plan and in its result. */
const INFINITY = { infinity: true };

function jsonOf(value: unknown): string {
  return JSON.stringify(value, (_, inner) => (inner === Number.POSITIVE_INFINITY ? INFINITY : inner));
}

function parseJson<Value>(text: string): Value {
  return JSON.parse(text, (_, inner) => (inner?.infinity === true ? Number.POSITIVE_INFINITY : inner));
}

function encodeResponse({ content, attachments }: Response<unknown>): Uint8Array {
  const blobs = [Buffer.from(jsonOf(content)), ...attachments];
  const writer = new ByteWriter(blobs.reduce((sum, { length }) => sum + length + 8, 0));
  for (const blob of blobs) writer.blob(blob);
  return writer.take();
}

function decodeResponse<Content>(bytes: Uint8Array): Response<Content> {
  const reader = new ByteReader(bytes, "invalid_command");
  const content = parseJson<Content>(Buffer.from(reader.blob()).toString());
  const attachments: Uint8Array[] = [];
  while (reader.remaining > 0) attachments.push(reader.blob());
  return { content, attachments };
}

/** Returns a member's handlers for the RPCs, by method. */
export function seriesHandlers(
  store: SeriesStore & Pick<ReadableStore, "trimmedThrough">,
): Readonly<Record<string, Handler>> {
  const handler =
    <Asked>(respond: (request: Asked) => Promise<Response<unknown> | null>): Handler =>
    async ({ version, request }) => {
      // A release with another version of summaries may also read a message as another value or time.
      const response = version === SUMMARY_VERSION ? await respond(parseJson(String(request))) : null;
      return { bytes: response === null ? new Uint8Array(0) : encodeResponse(response) };
    };
  return {
    "series-index": handler(async ({ topicId }: Request): Promise<Response<ListedIndex> | null> => {
      const index = await store.index?.(topicId);
      if (!index) return null;
      const trimmedThrough = store.trimmedThrough({ ids: [topicId] });
      return { content: { key: index.key, summaries: index.summaries, trimmedThrough }, attachments: [] };
    }),
    "series-summary": handler(async (request: Request): Promise<Response<PositionRange[]>> => {
      const file = (await store.index?.(request.topicId))?.summaries.find((it) => overlap(it, request));
      const parts = (await file?.read(request)) ?? [];
      return {
        content: parts.map(({ after, through }) => ({ after, through })),
        attachments: parts.map(({ body }) => body),
      };
    }),
    "series-scan": handler(async (request: ScanRequest): Promise<Response<ListedScan> | null> => {
      const result = await store.scan?.(request.topicId, request.ranges, request.plan);
      if (!result) return null;
      return {
        content: { pages: result.pages.map(({ numbers: _, ...page }) => page), next: result.next },
        attachments: result.pages.map(
          ({ numbers }) => new Uint8Array(numbers.buffer, numbers.byteOffset, numbers.byteLength),
        ),
      };
    }),
  };
}

export interface RemoteSeriesOptions {
  /**
   * Sends an RPC to the member, without retries. It resolves only after this edge has applied every log entry
   * that the member had applied, so that the edge knows of each deletion that the response reflects.
   */
  readonly ask: (method: string, params: Params) => Promise<{ readonly bytes: Uint8Array }>;
  /** Returns a number that changes whenever this edge connects to a member. */
  readonly connection: () => number;
  /** Returns how many messages have ever been published to a topic. */
  readonly published: (topicId: number) => number;
  /** The edge's own store, which has the newest messages in memory. */
  readonly store: Pick<ReadableStore, "readRecent" | "trimmedThrough">;
  /** How many messages this edge fetches with one RPC. Shortcuts cannot save time for so few. */
  readonly pageMessages: number;
}

/** The edge's end of the RPCs. */
export class RemoteSeries implements SeriesStore {
  readonly #options: RemoteSeriesOptions;

  constructor(options: RemoteSeriesOptions) {
    this.#options = options;
  }

  async index(topicId: number): Promise<TopicIndex | null> {
    const { store, published, pageMessages } = this.#options;
    if (published(topicId) <= pageMessages) return null;
    const connection = this.#options.connection();
    const response = await this.#ask<ListedIndex>("series-index", { topicId, after: 0, through: 0 });
    if (response === null) return null;
    const { key, summaries, trimmedThrough } = response.content;
    const topics = { ids: [topicId] };
    return {
      // Members may differ in what retention has removed and in what they have lost.
      key: `${connection} ${key}`,
      summaries: summaries.map((file) => ({ ...file, read: (range) => this.#read(file, range) })),
      isValid: ({ after }) => after >= trimmedThrough && store.trimmedThrough(topics, after) === 0,
    };
  }

  async scan(topicId: number, ranges: readonly PositionRange[], plan: ScanPlan): Promise<ScanResult | null> {
    const after = ranges[0]?.after ?? 0;
    const through = ranges.at(-1)?.through ?? 0;
    // Spare the member a few messages, and those that this edge has in memory.
    if (through - after <= this.#options.pageMessages) return null;
    const first = { topics: { ids: [topicId] }, after, through, messagesMax: 1, bytesMax: 1 };
    if (this.#options.store.readRecent(first) !== null) return null;
    const response = await this.#ask<ListedScan>("series-scan", { topicId, after, through, ranges, plan });
    if (response === null) return null;
    const { content, attachments } = response;
    // The numbers are copied, because a `Float64Array` must be aligned.
    const numbersAt = (at: number): Float64Array =>
      new Float64Array(new Uint8Array(attachments[at] ?? []).buffer);
    return { ...content, pages: content.pages.map((page, at) => ({ ...page, numbers: numbersAt(at) })) };
  }

  async #read(file: SummaryName, range: PositionRange): Promise<readonly SummaryPart[]> {
    const after = Math.max(file.after, range.after);
    const through = Math.min(file.through, range.through);
    const response = await this.#ask<PositionRange[]>("series-summary", {
      topicId: file.topicId,
      after,
      through,
    });
    if (response === null) return [];
    return response.content.map((part, at) => ({
      ...part,
      body: Buffer.from(response.attachments[at] ?? []),
    }));
  }

  /** Returns the member's response, or `null` if it has none to give. */
  async #ask<Content>(method: string, request: Request | ScanRequest): Promise<Response<Content> | null> {
    const params = { version: SUMMARY_VERSION, through: request.through, request: jsonOf(request) };
    const response = await this.#options.ask(method, params).catch(() => null);
    return response?.bytes.length ? decodeResponse(response.bytes) : null;
  }
}
