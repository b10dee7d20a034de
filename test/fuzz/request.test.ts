/** The fuzzer's command line. */
import { expect, it } from "vitest";
import { type Request, requestOf } from "./request.js";

function requested(...args: string[]): Request {
  const request = requestOf(args);
  if (request === null) throw new Error("help was wanted");
  return request;
}

it("takes a target, bounds and a seed", () => {
  const request = requested(..."--target commands --inputs 50 --seconds 9 --seed 7".split(" "));
  expect(request).toMatchObject({ places: [{ name: "commands" }], inputs: 50, seconds: 9, seed: 7 });
});

it("chooses another seed each time when none is given", () => {
  expect(requested().seed).not.toBe(requested().seed);
});

it.each([
  [["--target", "nothing"], "there is no target nothing"],
  [["--seconds", "-1"], "--seconds"],
  [["--seed", "x"], "--seed takes a number"],
])("%s is refused", (args, text) => {
  expect(() => requestOf(args)).toThrow(text);
});
