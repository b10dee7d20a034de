/** `jangada top` at a real node: a look after the other, with what happened between them. */
import { expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.js";
import { startTestNode } from "../../support/test-node.js";
import { outcomeOf, run, start } from "./support.js";

it("shows what happens, look by look, and ends when it has looked enough", async () => {
  const node = await startTestNode();
  onTestFinished(() => node.close());
  const child = start(["top", "--url", node.url, "--every", "400ms", "--count", "3"]);
  const ending = outcomeOf(child);
  const publishing = setInterval(() => {
    fetch(`${node.url}/topics/a/messages`, { method: "POST", body: "x" }).catch(() => undefined);
  }, 20);
  onTestFinished(() => clearInterval(publishing));
  const { code, stdout } = await ending;
  const looks = stdout
    .toString()
    .split(/^node 1 answers: /m)
    .slice(1);
  expect(looks).toHaveLength(3);
  for (const look of looks) {
    expect(look).toMatch(/^leader 1, term \d+, commit \d+/);
    expect(look).toMatch(/^messages +in [\d.]+\/s {3}out 0\/s$/m);
    expect(look).toMatch(/^1 +leader +- +yes/m);
  }
  expect(looks.at(-1)).toMatch(/^publish +median [\d.]+ m?s, p99 [\d.]+ m?s$/m);
  expect(looks.at(-1)).toMatch(/ 1 +http {2}127\.0\.0\.1\n\n.* topic\n.* B {2}a$/m);
  expect(code).toBe(0);
});

it("says so when there is no node", async () => {
  const { code, stderr } = await run(["top", "--url", `http://127.0.0.1:${await freePort()}`]);
  expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringContaining("unreachable") });
});
