/** Tests that a dead letter's payload cannot be read anywhere once the topic that it came from is deleted. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { MessageReader } from "../../../src/replica/reading/message-reader.ts";
import { Submitter } from "../../../src/replica/submitting/submitter.ts";
import { autoClose } from "../../support/cleanup.ts";
import { publishMessage, sendJson } from "../../support/http-calls.ts";
import { startTestNode } from "../../support/test-node.ts";
import { run } from "../cli/in-process.ts";
import { payloadsOf } from "./support.ts";

const SECRET = "987654321";
const READS = [
  "/topic/messages?topic=$dead/mail",
  "/stream?topic=$dead/mail&from=earliest",
  "/tree?branch=$dead",
  "/topic/series?topic=$dead/mail&field=iban&since=1h",
];

/** Returns the body of a response. An event stream is read only as far as the second dead letter. */
async function read(url: string): Promise<string> {
  let text = "";
  for await (const chunk of (await fetch(url)).body!) {
    text += Buffer.from(chunk);
    if (/users\/7\/mail.*\n\n/.test(text)) break;
  }
  return text;
}

it.each([
  ["exists", "/topic?topic=users/7/mail"],
  ["has ended", "/topic?topic=users/7/mail"],
  ["has ended", "/topics?prefix=users/7/"],
])(
  "a dead letter's payload is erased when its source topic, which %s, is deleted with %s",
  async (state, deletion) => {
    const submit = vi.spyOn(Submitter.prototype, "submit").mockClear();
    const node = await autoClose(startTestNode());
    const submitter = submit.mock.contexts[0] as Submitter;
    const edge = await autoClose(startTestNode({ edgeOf: [node.url] }));
    await sendJson(node.url, "PUT /consumers/mail", { filters: ["users/#"] });
    await publishMessage(node.url, "users/70/mail", "another user's");
    const id = await publishMessage(node.url, "users/7/mail", `{"iban":${SECRET}}`);
    const { messages } = (await (await sendJson(node.url, "POST /consumers/mail/pull?max=2")).json()) as {
      messages: { receipt: string }[];
    };
    await sendJson(node.url, "POST /consumers/mail/ack", {
      dead: messages.map(({ receipt }) => ({ receipt })),
    });
    await expect.poll(() => payloadsOf(edge.url, "$dead/mail")).toHaveLength(2);
    if (state === "has ended") {
      // Expire the topics now. The leader would submit this command ten minutes after retention has emptied them.
      const topics = [1, 2].map((topicId) => ({ id: topicId, newestPosition: Number.parseInt(id, 10) }));
      await new Promise((done) => submitter.submit({ kind: "end-topics", topics }, done));
      expect((await fetch(`${node.url}/topic?topic=users/7/mail`)).status).toBe(404);
    }

    const urls = [node, edge].flatMap(({ url }) => READS.map((path) => url + path));
    const leaks = async () => {
      const bodies = await Promise.all(urls.map(read));
      return urls.filter((_, index) => bodies[index]!.includes(SECRET));
    };
    expect(await leaks()).toEqual(urls);
    await sendJson(node.url, `DELETE ${deletion}`);
    expect(await leaks()).toEqual([]);
    await run(["topics", "erase", "--url", node.url]);
    expect(await leaks()).toEqual([]);

    await edge.stop();
    await node.stop();
    const files = readdirSync(join(node.dataDir, "groups"), { recursive: true, withFileTypes: true });
    expect(
      files.filter(
        (file) => file.isFile() && readFileSync(join(file.parentPath, file.name)).includes(SECRET),
      ),
    ).toEqual([]);
    const restarted = await autoClose(startTestNode({ dataDir: node.dataDir }));
    expect(await payloadsOf(restarted.url, "$dead/mail")).toEqual(["another user's", ""]);
  },
);

it("a series of dead letters is offered to the background scan, although they have no summaries", async () => {
  const node = await autoClose(startTestNode());
  await sendJson(node.url, "PUT /consumers/mail", { filters: ["users/#"] });
  await publishMessage(node.url, "users/7/mail", `{"iban":${SECRET}}`);
  const pulled = await sendJson(node.url, "POST /consumers/mail/pull?wait=30");
  const { messages } = (await pulled.json()) as { messages: { receipt: string }[] };
  await sendJson(node.url, "POST /consumers/mail/ack", { dead: [{ receipt: messages[0]!.receipt }] });
  const scan = vi.spyOn(MessageReader.prototype, "scan");
  onTestFinished(() => scan.mockRestore());
  expect(await read(`${node.url}/topic/series?topic=$dead/mail&field=iban&since=1h`)).toContain(SECRET);
  expect(scan).toHaveBeenCalled();
});
