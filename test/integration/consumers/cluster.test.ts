/** Tests job workers that pull from different nodes of a cluster of real processes. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { headersOf, Stage, tokenOf, urlOf } from "../access/matrix-stage.ts";
import { Api, payloadsOf, receiptsOf } from "./api.ts";

let stage: Stage;
let one: Api;
let two: Api;
beforeAll(async () => {
  stage = await Stage.start(2);
  const at = (id: number) => new Api(urlOf(stage.cluster.node(id), ""), headersOf(stage.root.account));
  [one, two] = [at(1), at(2)];
});
afterAll(() => stage?.close());

it("a consumer created on one node can be pulled from another at once, and its jobs can be acknowledged on either", async () => {
  for (const [here, there] of [
    [one, two],
    [two, one],
    [one, two],
  ] as const) {
    await here.add("jobs");
    expect(await there.pull("jobs")).toEqual([]);
    await here.publish("jobs/a", "1");
    const jobs = await there.pull("jobs");
    expect(payloadsOf(jobs)).toEqual(["1"]);
    expect(await here.ack("jobs", { done: receiptsOf(jobs) })).toEqual([]);
    expect(await there.show("jobs")).toMatchObject({ done: 1, lag: 0 });
    await here.do("DELETE /consumers/jobs");
  }
});

it("two pulls waiting on different nodes get one message each", async () => {
  await one.add("shared");
  const pulls = [one, two].map((api) => api.pull("shared", "wait=300"));
  await one.shows("shared", { waitingPulls: 2 });
  await two.publishMany("shared/a", 2);
  expect(payloadsOf((await Promise.all(pulls)).flat()).sort()).toEqual(["0", "1"]);
});

it("a waiting pull fails when its user is blocked through the other node", async () => {
  await stage.root.grant("robot", ["read"], "tokens/#");
  await one.add("tokens", { as: "robot" });
  const pulled = new Api(two.url, headersOf(tokenOf({ sub: "robot" }))).ask(
    "POST /consumers/tokens/pull?wait=300",
  );
  await one.shows("tokens", { waitingPulls: 1 });
  await one.do("PATCH /access/users?name=robot", { blocked: true });
  expect((await pulled).outcome).toBe("login_failed");
  await one.shows("tokens", { waitingPulls: 0, state: "unauthorized" });
});
