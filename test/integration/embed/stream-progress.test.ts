/** Tests where an app's stream resumes after a backup is restored, or after a long connection. The event ids are made up. */
import { expect, it, onTestFinished, vi } from "vitest";
import { IdOrder } from "../../../src/embed/streams/id-order.ts";
import { StreamProgress } from "../../../src/embed/streams/progress.ts";
import { SignedIds } from "../../../src/embed/streams/signed-ids.ts";
import { findFilterStarts } from "../../../src/protocols/http/stream/filter-starts.ts";

/** Starts a stream on the topics "0", "1" and so on, each from its own event id in `starts`. The ids must be in ascending order. */
function streamFrom(...starts: string[]) {
  const filters = starts.map((after, n) => ({
    topic: `${n}`,
    after,
    sinceMs: undefined,
    needsRetained: false,
  }));
  const ids = new SignedIds("secret", { route: "/", user: "ana" }, filters);
  const start = { filters, cursor: starts[0]!, isResumed: true, needsFirst: false, gap: undefined };
  const progress = new StreamProgress(ids, new IdOrder("400-0-past"), start);
  return { progress, bounds: () => ids.verify(progress.signedId)?.allBounds };
}

it("an app's stream delivers the messages published after a restore, even to a filter that starts at an event id that the restore lost", () => {
  const { progress, bounds } = streamFrom("earliest", "500-0-past");
  expect(["399-0-past", "401-0-next"].map((id) => progress.allows(id, "1", 1))).toEqual([false, true]);
  progress.advance("401-0-next");
  expect(bounds()).toEqual(["401-0-next"]);
});

it("a node reports that a restore lost a filter's starting event id, but only while the stream is before the restore point", async () => {
  const context = { broker: { head: 410, dateMs: () => 0, positionOf: () => 400 } } as never;
  const entries = [{ topic: "a", from: "500-0-past" }];
  const request = { entries, otherwise: 410, response: { destroyed: false }, warn: () => undefined };
  expect((await findFilterStarts(context, { ...request, cursor: 300 })).lostId).toBe("500-0-past");
  expect((await findFilterStarts(context, { ...request, cursor: 401 })).lostId).toBeUndefined();
});

it("an id issued long after connecting does not allow a replay from the connection's start", () => {
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  onTestFinished(() => clock.mockRestore());
  const { progress, bounds } = streamFrom("400-0-past");
  clock.mockReturnValue(1_000);
  progress.advance("450-0-past");
  expect(bounds()).toEqual(["450-0-past"]);
});
