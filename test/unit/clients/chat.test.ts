/** Tests how the chat client tracks who is present, and filters out duplicate messages. */
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { DuplicateFilter, People } from "../../../clients/chat/protocol.ts";

const HERE = "here";
const hereFor = (seconds: number): string => `here ${seconds}`;

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function listening() {
  const changes: string[] = [];
  const people = new People((name, isHere) => changes.push(`${name} ${isHere ? "comes" : "goes"}`));
  return { people, changes };
}

it("a user stays present until an empty presence message arrives", () => {
  const { people, changes } = listening();
  people.hear("bia", HERE);
  people.hear("ana", HERE);
  vi.advanceTimersByTime(1_000_000_000);
  expect(people.names).toEqual(["ana", "bia"]);
  people.hear("bia", "");
  people.hear("nobody", "");
  expect(people.names).toEqual(["ana"]);
  expect(changes).toEqual(["bia comes", "ana comes", "bia goes"]);
});

it("a chat user's presence expires at the end of its lifetime unless it is renewed", () => {
  const { people, changes } = listening();
  people.hear("tab", hereFor(90));
  vi.advanceTimersByTime(60_000);
  people.hear("tab", hereFor(90));
  vi.advanceTimersByTime(89_999);
  expect(changes).toEqual(["tab comes"]);
  vi.advanceTimersByTime(1);
  expect(people.names).toEqual([]);
  expect(changes).toEqual(["tab comes", "tab goes"]);
});

it("a chat user's presence with a huge lifetime does not expire early through a timer overflow", () => {
  const { people } = listening();
  people.hear("a", hereFor(999_999));
  people.hear("b", hereFor(99_999_999_999));
  vi.advanceTimersByTime(1_000);
  expect(people.names).toEqual(["a", "b"]);
});

it("the duplicate filter rejects a repeated id, and forgets the oldest after 10,000 ids", () => {
  const seen = new DuplicateFilter();
  const word = (id: string) => ({ id, from: "ana", text: "oi" });
  expect([word("1"), word("1"), word("2")].map((said) => seen.isNew(said))).toEqual([true, false, true]);
  for (let id = 3; id <= 10_001; id += 1) seen.isNew(word(String(id)));
  expect(seen.isNew(word("10001"))).toBe(false);
  expect(seen.isNew(word("1"))).toBe(true);
});
