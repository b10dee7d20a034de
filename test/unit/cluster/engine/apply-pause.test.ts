/** Tests what happens when the state machine pauses in the middle of a batch of committed entries. */
import { expect, test, vi } from "vitest";
import { EMPTY_CONF_STATE } from "../../../../cluster/base/types.ts";
import { pb } from "../../../../cluster/engine/patches/engine.ts";

import { entriesOf, Member } from "./member.ts";

test("a batch of committed entries is read from the log only once, even if the state machine pauses within it", async () => {
  let isHeld = false;
  const member = await Member.start(entriesOf(2, 10), { isHeld: () => isHeld });
  const { core, log } = member;
  member.hear({ index: 11, commit: 11 });
  const read = vi.spyOn(log, "entries");
  for (let index = 2; index <= 11; index += 1) {
    isHeld = false;
    expect(core.ready().committed).toEqual(entriesOf(index, 12 - index));
    isHeld = true;
    core.advance(index);
    expect(core.hasReady()).toBe(false);
    expect((await member.round()).committed).toEqual([]);
  }
  expect(read).toHaveBeenCalledTimes(1);
});

test("a snapshot that arrives while the state machine is paused replaces the entries that are still to be applied", async () => {
  const member = await Member.start(entriesOf(2, 10));
  member.hear({ index: 11, commit: 11 });
  member.core.ready();
  member.core.advance(2);
  const snapshot = { index: 20, term: 1, confState: { ...EMPTY_CONF_STATE, voters: ["1", "2"] } };
  member.hear({ kind: pb.MessageType.MsgSnap, snapshot });
  expect(member.core.ready()).toMatchObject({ snapshot, committed: [] });
});
