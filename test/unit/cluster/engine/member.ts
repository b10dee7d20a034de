/** Runs one member on the real consensus engine. The test plays its peer by sending it messages. */
import { vi } from "vitest";
import {
  EMPTY_CONF_STATE,
  EntryKind,
  MSG_APPEND,
  MSG_APPEND_RESPONSE,
  type PeerMessage,
  type RaftEntry,
} from "../../../../cluster/base/types.ts";
import { fromEngineEntry, pb, toEngineChange } from "../../../../cluster/engine/patches/engine.ts";
import { type CoreOptions, type CoreReady, RaftCore } from "../../../../cluster/engine/raft-core.ts";
import { emptyLogImage, MemoryLog } from "../../../support/memory-log.ts";

export const MIB = 1024 * 1024;
/** The smallest possible entry. Older releases limit an append only by size (1 MiB), so one append can hold FULL_APPEND of these. */
export const SMALL = new Uint8Array(33);
export const FULL_APPEND = Math.floor(MIB / SMALL.length);

export function entriesOf(first: number, count: number, data = SMALL): RaftEntry[] {
  return Array.from({ length: count }, (_, nth) => ({
    term: 1,
    index: first + nth,
    kind: EntryKind.Command,
    data,
  }));
}

/** Member 1 of two, whose log has `entries` after index 1. */
export class Member {
  readonly log = new MemoryLog(emptyLogImage());
  readonly core: RaftCore;

  constructor(options: Partial<CoreOptions>) {
    const onBroken = (error: unknown): never => {
      throw error;
    };
    this.core = new RaftCore({
      ...{ id: "1", group: 0, log: this.log, transport: { send: vi.fn() }, random: () => 0 },
      ...{ onWarning: vi.fn(), onBroken, onInput: vi.fn(), electionTicks: 10, heartbeatTicks: 1 },
      ...{ inflightMessagesMax: 16, messageBytesMax: MIB, applyBytesMax: 16 * MIB, uncommittedBytesMax: MIB },
      ...options,
    });
  }

  static async start(entries: RaftEntry[], options: Partial<CoreOptions> = {}): Promise<Member> {
    const member = new Member(options);
    const confState = { ...EMPTY_CONF_STATE, voters: ["1", "2"] };
    const hardState = { term: 1, vote: "", commit: 1 };
    await member.log.open();
    await member.log.append({ entries, hardState, snapshot: { index: 1, term: 1, confState } });
    member.core.load(hardState, confState, 1);
    member.core.open();
    return member;
  }

  hear(message: Partial<PeerMessage>): void {
    this.core.receive({
      ...{ kind: MSG_APPEND, to: "1", from: "2", term: 1, logTerm: 1, index: 0, entries: [], commit: 0 },
      ...{ snapshot: null, reject: false, rejectHint: 0, context: "", ...message },
    });
  }

  async round(): Promise<CoreReady> {
    const ready = this.core.ready();
    await this.log.append({ entries: ready.entries });
    this.core.advance();
    return ready;
  }

  /** Makes this member the leader of a follower that has only entry 1. Returns the entry count of each append that it then sends. */
  async lead(): Promise<number[]> {
    const last = this.log.lastIndex();
    this.core.campaign();
    this.hear({ kind: pb.MessageType.MsgPreVoteResp, term: 2 });
    this.hear({ kind: pb.MessageType.MsgVoteResp, term: 2 });
    await this.round();
    this.hear({ kind: MSG_APPEND_RESPONSE, term: 2, index: last, reject: true, rejectHint: 1 });
    const probe = await this.appends();
    this.hear({ kind: MSG_APPEND_RESPONSE, term: 2, index: 1 + probe[0]! });
    return [...probe, ...(await this.appends())];
  }

  async appends(): Promise<number[]> {
    const { messages } = await this.round();
    return messages.map(({ entries }) => entries.length).filter((count) => count > 0);
  }
}

export function removalOf(id: string, index: number): RaftEntry {
  const data = toEngineChange({ kind: "remove", id, member: null });
  return fromEngineEntry(new pb.Entry({ term: 1, index, type: pb.EntryType.EntryConfChangeV2, data }));
}
