/** Tests the soak test's checker of bridged messages. It must find each planted fault, but accept at-least-once duplicates. */
import { expect, it } from "vitest";
import { judge, type Taken, violationsOf } from "../../load/campaigns/soak/bridge-checker.ts";

/** Parses a list of messages. "a1" is message 1 on topic a from the local broker. An upper-case "A1" comes from the remote broker. */
function taken(text: string): Taken[] {
  return text.split(" ").map(([letter = "", serial]) => ({
    topic: letter.toLowerCase(),
    origin: letter === letter.toLowerCase() ? "near" : "far",
    serial: Number(serial),
  }));
}

const SENT = "a1 b2 a3 b4 a5";

function verdictOn(near: string, far: string) {
  return judge({
    origin: "near",
    acknowledged: [1, 2, 3, 4],
    atOrigin: taken(near),
    atDestination: taken(far),
  });
}

it.for([
  ["the same order", SENT, SENT, 0],
  ["topics that overtake each other", SENT, "b2 b4 a1 a3 a5", 0],
  ["a replay after a broken link", SENT, "a1 b2 a3 b4 b2 a3 b4 a5", 3],
  ["the other end's messages in the same topic", `A1 ${SENT} A1`, `${SENT} A1`, 0],
] as const)("accepts %s", ([, near, far, repeats]) => {
  const verdict = verdictOn(near, far);
  expect(violationsOf(verdict)).toEqual([]);
  expect(verdict).toMatchObject({ crossed: 5, repeats });
});

it.for([
  ["a loss", SENT, "a1 b2 b4 a5", "lost: 3 of a"],
  [
    "the loss of a stored message whose publisher got no acknowledgement",
    SENT,
    "a1 b2 a3 b4",
    "lost: 5 of a",
  ],
  ["a reordering", SENT, "a3 a1 a3 b2 b4 a5", "out of order: 3 is number 2 of a, and came after number 0"],
  [
    "a replay with a gap",
    SENT,
    "a1 a3 a1 a5 b2 b4",
    "out of order: 5 is number 3 of a, and came after number 1",
  ],
  ["an old value at the end", SENT, `${SENT} a3`, "out of order: a ends with number 2 of 3"],
  ["a message that is echoed back to its origin", `${SENT} a3`, SENT, "echoed: 3 came back in a"],
  ["a message in another topic", SENT, `${SENT} c5`, "invented: 5 was never published in c"],
  ["a broker that loses what it acknowledged", "a1 b2 a3", "a1 b2 a3", "lost by the origin: 4"],
] as const)("finds %s", ([, near, far, detail]) => {
  expect(violationsOf(verdictOn(near, far)).map((found) => found.detail)).toEqual([detail]);
});
