/** Runs the example receiver of docs/backends/webhooks.md as a process, and calls it with the code that sends a node's webhooks. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { expect, it, onTestFinished } from "vitest";
import { accepts, freePort } from "../../../load/lib/support.ts";
import { makeDestination } from "../../../src/protocols/webhook/destination.ts";
import { eventually } from "../../support/eventually.ts";
import { readText } from "../../tidy/source.ts";
import { MESSAGE, testSender } from "../../unit/webhook/support.ts";
import { saying } from "../cli/support.ts";

const PROGRAM = /^```js\n([\s\S]*?)^```/m.exec(readText("docs/backends/webhooks.md"))?.[1] ?? "";
const WORK = "console.log(topic, payload.toString(), id);";

async function startReceiver(body: "record" | "payload", work: string = WORK) {
  const port = await freePort();
  const url = `http://127.0.0.1:${port}/hook`;
  const { destination, secret } = makeDestination({ url, body }, "");
  expect(PROGRAM).toContain(WORK);
  const code = PROGRAM.replace("8000", `${port}`).replace(WORK, work);
  const child = spawn(process.execPath, ["--input-type=module", "-e", code], {
    env: { WEBHOOK_SECRET: String(secret) },
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  await eventually(async () => expect(await accepts(port)).toBe(true));
  const { send } = testSender();
  return {
    child,
    sendForged: () => send(url),
    send: (payload: Buffer) => send(url, { destination, message: { ...MESSAGE, payload } }),
  };
}

it.each(["record", "payload"] as const)(
  "the example receiver handles text, binary and empty payloads with the body format %s",
  async (body) => {
    const { child, send } = await startReceiver(body, `console.log(topic, payload.toString("hex"));`);
    const payloads = [Buffer.from("olá"), Buffer.from([0xff, 0, 0xfe]), Buffer.alloc(0)];
    for (const payload of payloads) expect(await send(payload)).toEqual({ kind: "done" });
    await saying(child.stdout, payloads.map((bytes) => `orders/1 ${bytes.toString("hex")}\n`).join(""));
  },
);

it("the example receiver refuses a wrong signature and a huge body, and survives a handler that throws", async () => {
  const { send, sendForged } = await startReceiver(
    "payload",
    `if (payload.length === 3) throw new Error("no");`,
  );
  expect(await sendForged()).toMatchObject({ reason: expect.stringContaining("401") });
  expect(await send(Buffer.alloc(64 * 2 ** 20 + 1))).not.toEqual({ kind: "done" });
  expect(await send(Buffer.from("bad"))).toMatchObject({ reason: expect.stringContaining("500") });
  expect(await send(Buffer.from("good"))).toEqual({ kind: "done" });
});

it("on SIGTERM, the example receiver finishes its current request and exits 0", async () => {
  const work = `${WORK} await new Promise((resolve) => process.once("SIGTERM", resolve));`;
  const { child, send } = await startReceiver("record", work);
  const ended = once(child, "exit");
  const sent = send(Buffer.from("olá"));
  await saying(child.stdout, "orders/1 olá ");
  child.kill("SIGTERM");
  expect([await sent, await ended]).toEqual([{ kind: "done" }, [0, null]]);
});
