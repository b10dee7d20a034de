/** Tests what traces say about shared subscriptions that have ended, and about messages from before they were recorded. */
import { expect, it } from "vitest";
import { RecordingStart } from "../../../src/state-machine/stream/recording-start.ts";
import { close, open, subscribe } from "../state-machine/session-script.ts";
import { Stage } from "./stage.ts";

it("a discarded backlog is unknown only where a later session may have joined a shared subscription", async () => {
  const stage = new Stage();
  stage.apply(open("d"), subscribe(1, 1, { filter: "#" }), close(1, 1));
  stage.apply(open("worker"), subscribe(2, 1, { filter: "a", share: "g" }));
  const messages = [stage.publish("a"), stage.publish("b")];
  stage.apply(open("d", { cleanStart: true }));
  const expected = ["unknown clean_start", "dropped clean_start"];
  expect(await stage.trace("d", ...messages)).toEqual(expected);
  stage.apply(open("worker", { cleanStart: true }));
  expect(stage.machine.shares.size).toBe(0);
  expect(await stage.trace("d", ...messages)).toEqual(expected);
});

it("before cluster version 11, any shared subscription may have had a message", async () => {
  const stage = new Stage(10);
  stage.apply(open("d"), subscribe(1, 1, { filter: "#" }), close(1, 1));
  const before = stage.publish("a");
  stage.apply({ kind: "adopt-behaviour", clusterVersion: 11 });
  const after = stage.publish("a");
  stage.apply(open("d", { cleanStart: true }));
  expect(await stage.trace("d", before, after)).toEqual(["unknown clean_start", "dropped clean_start"]);
});

it("ended shared subscriptions that do not fit count for every topic", () => {
  const start = new RecordingStart();
  for (let position = 1; position <= 100; position += 1) start.noteEndedShare(`t/${position}`, position);
  expect(["t/1", "$dead/x", "t/38", "t/100"].map((topic) => start.endedSharesOf(topic))).toEqual([
    37, 37, 38, 100,
  ]);
  start.noteEndedShare("x".repeat(300), 101);
  expect(start.endedSharesOf("t/1")).toBe(101);
});
