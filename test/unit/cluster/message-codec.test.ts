/** Tests that Raft messages round-trip through their binary encoding, and that invalid input is rejected. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/errors.ts";
import { EntryKind, PEER_MESSAGE_KINDS, type PeerMessage } from "../../../cluster/base/types.ts";
import { decodeRaftMessage, encodeRaftMessage } from "../../../cluster/transport/message-codec.ts";
import { anyText } from "../../support/any-text.ts";

const integer = fc.maxSafeNat();
const id = fc.stringMatching(/^[1-9][0-9]{0,5}$/);
const changeData = fc.record({ id, tag: fc.string() }).map((member) => change(member.id, member.tag));
const entry = fc.oneof(
  fc.record({
    term: integer,
    index: integer,
    kind: fc.constant(EntryKind.Command),
    data: fc.uint8Array({ maxLength: 64 }),
  }),
  fc.record({ term: integer, index: integer, kind: fc.constant(EntryKind.ConfChange), data: changeData }),
);

/** Encodes a membership change in the format that the consensus engine's adapter writes. */
function change(of: string, tag: string): Uint8Array {
  const member = { peer: "a:1", tag, wantsVote: true };
  const context = JSON.stringify({ kind: "add-learner", id: of, member });
  return Buffer.from(JSON.stringify({ transition: 0, changes: [{ type: 3, nodeId: of }], context }));
}
const confState = fc.record({
  voters: fc.array(id, { maxLength: 5 }),
  learners: fc.array(id, { maxLength: 3 }),
  votersOutgoing: fc.array(id, { maxLength: 3 }),
  learnersNext: fc.array(id, { maxLength: 3 }),
  autoLeave: fc.boolean(),
});
const message: fc.Arbitrary<PeerMessage> = fc.record({
  kind: fc.constantFrom(...PEER_MESSAGE_KINDS),
  to: id,
  from: id,
  term: integer,
  logTerm: integer,
  index: integer,
  entries: fc.array(entry, { maxLength: 5 }),
  commit: integer,
  snapshot: fc.option(fc.record({ index: integer, term: integer, confState }), { nil: null }),
  reject: fc.boolean(),
  rejectHint: integer,
  context: anyText(20),
});

/** Converts entry data to arrays, so that views and copies compare equal. */
function plain(value: PeerMessage): unknown {
  return { ...value, entries: value.entries.map((each) => ({ ...each, data: [...each.data] })) };
}

function refusal(bytes: Uint8Array): unknown {
  try {
    decodeRaftMessage(bytes);
    return null;
  } catch (error) {
    return error;
  }
}

describe("Raft messages between peers", () => {
  const plainest: PeerMessage = {
    kind: 3,
    to: "2",
    from: "1",
    term: 1,
    logTerm: 1,
    index: 1,
    entries: [],
    commit: 1,
    snapshot: null,
    reject: false,
    rejectHint: 0,
    context: "",
  };
  const withChange = (data: string): PeerMessage => ({
    ...plainest,
    entries: [{ term: 1, index: 2, kind: EntryKind.ConfChange, data: Buffer.from(data) }],
  });

  test.each([
    ["the engine's own", '{"transition":0,"changes":[],"context":null}', null],
    ["no JSON", "{", "peer_frame"],
    ["nothing", "", "peer_frame"],
    ["no object", "null", "peer_frame"],
    ["no list of changes", '{"changes":5}', "peer_frame"],
    ["an unknown change type", '{"changes":[{"type":4,"nodeId":"1"}]}', "peer_frame"],
    ["of a node without an id", '{"changes":[{"type":0,"nodeId":"constructor"}]}', "peer_frame"],
    ["with a context that is no JSON", '{"changes":[],"context":"{"}', "peer_frame"],
    [
      "with an invalid member",
      '{"changes":[],"context":"{\\"kind\\":\\"update\\",\\"id\\":\\"1\\",\\"member\\":5}"}',
      "peer_frame",
    ],
  ])("may carry a membership change only if it is well-formed (%s)", (_what, data, code) => {
    const error = refusal(encodeRaftMessage(withChange(data)));
    if (code === null) expect(error).toBeNull();
    else expect(error).toHaveProperty("code", code);
  });

  test("decode to the message that was encoded", async () => {
    await fc.assert(
      fc.property(message, (value) => {
        expect(plain(decodeRaftMessage(encodeRaftMessage(value)))).toEqual(plain(value));
      }),
      { numRuns: 500 },
    );
  });

  test("are refused as malformed when truncated", async () => {
    await fc.assert(
      fc.property(message, fc.double({ min: 0, max: 1, maxExcluded: true, noNaN: true }), (value, part) => {
        const bytes = encodeRaftMessage(value);
        const error = refusal(bytes.subarray(0, Math.floor(bytes.byteLength * part)));
        expect(error).toBeInstanceOf(ClusterError);
        expect(error).toHaveProperty("code", "peer_frame");
      }),
      { numRuns: 300 },
    );
  });

  test("with corrupted bytes either decode or fail with peer_frame, never with another error", async () => {
    const mutated = fc.tuple(message, fc.array(fc.tuple(fc.nat(), fc.nat({ max: 255 })), { maxLength: 4 }));
    await fc.assert(
      fc.property(mutated, ([value, flips]) => {
        const bytes = encodeRaftMessage(value);
        for (const [at, flip] of flips) bytes[at % bytes.byteLength] = flip;
        const error = refusal(bytes);
        if (error !== null) expect(error).toHaveProperty("code", "peer_frame");
      }),
      { numRuns: 1000 },
    );
  });

  test.each([
    ["MsgHup", 0],
    ["MsgBeat", 1],
    ["MsgProp (proposals have their own validated frame)", 2],
    ["MsgUnreachable", 10],
    ["MsgSnapStatus", 11],
    ["MsgCheckQuorum", 12],
    ["MsgTransferLeader", 13],
    ["MsgReadIndex", 15],
    ["MsgReadIndexResp", 16],
    ["an unknown kind", 19],
  ])("are refused if their type is %s", (_what, kind) => {
    expect(refusal(encodeRaftMessage({ ...plainest, kind }))).toHaveProperty("code", "peer_frame");
  });

  test("are refused if they have a newer version", () => {
    const bytes = encodeRaftMessage(plainest);
    bytes[0] = 2;
    expect(refusal(bytes)).toHaveProperty("message", expect.stringContaining("version 2"));
  });
});
