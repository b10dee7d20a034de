/** Tests `jangada schema`, and the warning that a refusal causes. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { connectAsync } from "mqtt";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { examineNode } from "../../../src/cli/doctor/node-examination.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { run } from "./in-process.ts";

let node: TestNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.close());

const POSITION = { type: "object", properties: { lat: { type: "number" } }, required: ["lat"] };

async function say(...words: string[]) {
  const { code, stdout, stderr } = await run(words, { env: { JANGADA_URL: node.url } });
  return { code, out: String(stdout), notes: stderr };
}

function file(content: string | Buffer | object): string {
  const path = join(node.dataDir, "a.schema.json");
  writeFileSync(
    path,
    typeof content === "string" || Buffer.isBuffer(content) ? content : JSON.stringify(content),
  );
  return path;
}

it("check and a forced set name the stored messages that do not match, and only check fails for them", async () => {
  await say("pub", "old/1", '{"lat":"north"}', "--retain");
  await say("pub", "old/2", '{"lat":1}');
  await say("pub", "old/3", "{}", "--delay", "1h", "--key", "later");
  const checked = await say("schema", "check", "old/+", file(POSITION));
  expect(checked).toMatchObject({
    code: 1,
    out: expect.stringContaining("checked 4 messages: 3 are invalid"),
  });
  expect(await say("schema", "check", "old/2", file(POSITION))).toMatchObject({ code: 0 });

  const { code, notes } = await say("schema", "set", "old/+", file({ ...POSITION, unit: "deg" }), "--force");
  expect(code).toBe(0);
  expect(notes).toContain("unit");
  expect(notes).toMatch(/the retained message on old\/1: .*lat/);
  expect(notes).toMatch(/the delayed message later on old\/3: .*lat/);
});

it("ls, the client report and doctor name the device and the field of a refusal", async () => {
  await say("schema", "set", "trucks/+", file(POSITION));
  const device = await connectAsync(`mqtt://127.0.0.1:${node.mqttPort}`, { clientId: "truck-7" });
  onTestFinished(() => device.endAsync());
  for (const lat of ["a", "b"]) await device.publishAsync("trucks/7", JSON.stringify({ lat }), { qos: 1 });
  expect((await say("schema", "ls")).out).toMatch(
    /^trucks\/\+\t2 refused\t.*\tanonymous, client truck-7\ttrucks\/7\t.*lat/m,
  );
  expect((await say("clients", "show", "truck-7")).out).toMatch(/invalid_payload.*lat.*2 times/);
  expect(JSON.stringify(await examineNode(new URL(node.url)))).toMatch(
    /trucks\/\+ has refused 2 messages.*truck-7.*lat/,
  );
});

it.each([
  ["UTF-16", Buffer.from('\ufeff{\r\n"const": "maçã"}', "utf16le"), { const: "maçã" }],
  ["the schema false", "false", false],
])("show prints what set has read from a file with %s", async (_, content, schema) => {
  await say("schema", "set", "read", file(content));
  expect(JSON.parse((await say("schema", "show", "read")).out)).toEqual(schema);
});

it.each([
  ['{\n  "type": object\n}', "is not valid JSON: unexpected o at line 2, column 11"],
  ['{\n  "type": "object",\n}', "is not valid JSON: unexpected } at line 3, column 1"],
  ['{\n  "type":\n', "is not valid JSON: it ends too early, at line 2"],
  ["", "is empty"],
])("set refuses a faulty file with its name and the place (%#)", async (content, fault) => {
  const path = file(content);
  expect(await say("schema", "set", "bad", path)).toMatchObject({
    code: 1,
    notes: expect.stringContaining(`${path} ${fault}`),
  });
  expect((await say("schema", "show", "bad")).notes).toContain("schema_not_found");
});
