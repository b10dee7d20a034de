/** Counting unread messages takes the store, so an edge or a worker has its member count for it. */
import * as z from "zod";
import { Inquiry, MY_MEMBER, type NodeLinks } from "./inquiry.js";
import type { Cursors, Unread, UnreadCounter } from "./unread.js";

const kind = {
  name: "unread",
  question: z.array(z.array(z.tuple([z.string(), z.number()]))),
  answer: z.array(z.object({ messages: z.number(), isExact: z.boolean(), inflow: z.number() })),
};

type Question = z.infer<typeof kind.question>;
type Reader = { readonly cursors: Cursors };

const NOTHING: Unread = { messages: 0, isExact: true, inflow: 0 };
const UNKNOWN: Unread = { messages: 0, isExact: false, inflow: 0 };
/** Keeps a question far below the size of a frame. The readers beyond it are not counted. */
const FILTER_LENGTHS_MAX = 2 * 1024 * 1024;
/** What the number and the punctuation add to a filter. */
const CURSOR_LENGTH = 8;

export class UnreadAtMember {
  readonly #inquiry: Inquiry<Question, Unread[]>;
  readonly #head: () => number;

  /** From here on a member answers its edges with `count`. */
  constructor(links: NodeLinks, head: () => number, count: UnreadCounter["count"]) {
    this.#head = head;
    this.#inquiry = new Inquiry(links, kind, async (question) => {
      const answer = question.map(() => UNKNOWN);
      const readers = question.map((cursors, at) => ({ at, cursors: new Map(cursors) }));
      await count(readers, ({ at }, unread) => {
        answer[at] = unread;
      });
      return answer;
    });
  }

  readonly count: UnreadCounter["count"] = async (readers, counted) => {
    const head = this.#head();
    const isBehind = ({ cursors }: Reader): boolean => [...cursors.values()].some((after) => after < head);
    const behind = readers.filter(isBehind);
    const question: Question = [];
    let length = 0;
    for (const { cursors } of behind) {
      for (const filter of cursors.keys()) length += filter.length + CURSOR_LENGTH;
      if (length > FILTER_LENGTHS_MAX) break;
      question.push([...cursors]);
    }
    const answer = question.length === 0 ? null : await this.#inquiry.at(MY_MEMBER, question);
    const found = new Map(behind.map((reader, at) => [reader, answer?.[at] ?? UNKNOWN]));
    for (const reader of readers) counted(reader, found.get(reader) ?? NOTHING);
  };
}
