/** Tests that a node that starts on a copied data directory pauses its webhooks, and reports that to the operator. */
import { cpSync } from "node:fs";
import { expect, it } from "vitest";
import { examineNode } from "../../../src/cli/doctor/node-examination.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { node as endpoint } from "../cli/support.ts";
import { type Logged, started } from "../edges/stage.ts";

async function change({ url }: Logged, method: string, name: string, settings: object): Promise<void> {
  const headers = { "content-type": "application/json" };
  const response = await fetch(`${url}/consumers/${name}`, {
    method,
    headers,
    body: JSON.stringify(settings),
  });
  expect(response.ok, await response.text()).toBe(true);
}

it("after a start on a copied directory, the log and doctor name the paused webhook and how to resume it", async () => {
  const { url: to } = await endpoint((_request, response) => response.end());
  const original = await started();
  await change(original, "PUT", "pager", { filters: ["$alarms/#"], to });
  await change(original, "PUT", "pulled", { filters: ["jobs"] });
  await original.stop();
  const dataDir = testDirectory("copy");
  cpSync(original.dataDir, dataDir, { recursive: true });

  const copy = await started({ dataDir });
  const warnings = ({ lines }: Logged): unknown[] =>
    lines.filter(({ msg }) => /consumer resume/.test(String(msg)));
  expect(warnings(original)).toEqual([]);
  expect(warnings(copy)).toMatchObject([{ count: 1, consumers: ["pager"] }]);
  const findings = await examineNode(new URL(copy.url));
  expect(findings.filter(({ text }) => text.includes("paused"))).toEqual([
    {
      verdict: "warning",
      text: expect.stringMatching(/copied data directory.*jangada consumer resume pager/),
    },
  ]);
});
