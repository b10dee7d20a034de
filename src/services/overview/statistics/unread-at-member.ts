/**
 * Lets an edge or worker ask its member to count unread messages, because counting requires the message
 * store.
 */
import * as z from "zod";
import { MY_MEMBER, type NodeLinks, NodeQuery } from "../../../replica/peers/node-query.ts";
import type { Cursors, Unread, UnreadCounter } from "./unread.ts";

const kind = {
  name: "unread",
  question: z.array(z.array(z.tuple([z.string(), z.number()]))),
  answer: z.array(z.object({ messages: z.number(), isExact: z.boolean(), inflow: z.number() })),
};
/** The query for offline sessions, whose count omits QoS 0 messages. */
const offlineKind = { ...kind, name: "unread-offline" };

type Question = z.infer<typeof kind.question>;
type Reader = { readonly cursors: Cursors; readonly isOffline?: boolean };

const NOTHING: Unread = { messages: 0, isExact: true, inflow: 0 };
const UNKNOWN: Unread = { messages: 0, isExact: false, inflow: 0 };
/**
 * The maximum total length of the topic filters in one request to count unread messages. It keeps the request
 * well below the size limit for messages between processes. Subscribers whose filters do not fit get no
 * count.
 */
const FILTER_LENGTHS_MAX = 2 * 1024 * 1024;
/**
 * Used to estimate the size of a request to count unread messages. Each topic filter in it takes about this
 * many extra characters, for the subscriber's read position and the JSON punctuation.
 */
const CURSOR_LENGTH = 8;

export class UnreadAtMember {
  readonly #query: NodeQuery<Question, Unread[]>;
  readonly #offlineQuery: NodeQuery<Question, Unread[]>;
  readonly #head: () => number;

  /**
   * Registers the handler for other processes' requests to count unread messages. `count` counts them in the
   * local message store, and `head` returns the position of the newest message.
   */
  constructor(links: NodeLinks, head: () => number, count: UnreadCounter["count"]) {
    this.#head = head;
    const respond = async (question: Question, isOffline: boolean): Promise<Unread[]> => {
      const response = question.map(() => UNKNOWN);
      const readers = question.map((cursors, at) => ({ at, cursors: new Map(cursors), isOffline }));
      await count(readers, ({ at }, unread) => {
        response[at] = unread;
      });
      return response;
    };
    this.#query = new NodeQuery(links, kind, (question) => respond(question, false));
    this.#offlineQuery = new NodeQuery(links, offlineKind, (question) => respond(question, true));
  }

  readonly count: UnreadCounter["count"] = async (readers, counted) => {
    const head = this.#head();
    const isBehind = ({ cursors }: Reader): boolean => [...cursors.values()].some((after) => after < head);
    const behind = readers.filter(isBehind);
    const counts = await Promise.all([this.#ask(behind, false), this.#ask(behind, true)]);
    const found = new Map(counts.flat());
    for (const reader of readers) counted(reader, found.get(reader) ?? NOTHING);
  };

  /** Asks the member for the unread messages of either the offline or the connected subscribers in `all`. */
  async #ask(all: readonly Reader[], isOffline: boolean): Promise<[Reader, Unread][]> {
    const readers = all.filter((reader) => (reader.isOffline ?? false) === isOffline);
    if (readers.length === 0) return [];
    const question: Question = [];
    let length = 0;
    for (const { cursors } of readers) {
      for (const filter of cursors.keys()) length += filter.length + CURSOR_LENGTH;
      if (length > FILTER_LENGTHS_MAX) break;
      question.push([...cursors]);
    }
    const response = await (isOffline ? this.#offlineQuery : this.#query).at(MY_MEMBER, question);
    return readers.map((reader, at) => [reader, response?.[at] ?? UNKNOWN]);
  }
}
