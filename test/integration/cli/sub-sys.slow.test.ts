/** Tests `jangada sub '$SYS/#'` against a real node. */
import { expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import type { ServeConfig } from "../../../src/config/config.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { emptyFolder, inTerminal, needs } from "./pseudo-terminal.ts";
import { json, node, PROGRAM, problem, run } from "./support.ts";

async function broker(settings: Partial<ServeConfig> = {}): Promise<TestNode> {
  const started = await startTestNode(settings);
  onTestFinished(() => started.close());
  return started;
}

it("sub prints $SYS values and stored messages together, up to --count", async () => {
  const { url } = await broker();
  await fetch(`${url}/topics/a/messages`, { method: "POST", body: "x" });
  const flags = ["--url", url, "--from", "earliest", "--count", "2", "--format", "%t [%o] %p"];
  const { code, stdout, stderr } = await run(["sub", "$SYS/broker/clients/connected", "a", ...flags]);
  expect(stdout.toString().trim().split("\n").sort()).toEqual([
    "$SYS/broker/clients/connected [] 1",
    "a [0] x",
  ]);
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
});

it("on a terminal, sub shows the $SYS topic names, reconnects after a restart and exits 0 on Ctrl-C", async (context) => {
  needs(context, "script");
  const first = await broker({ httpPort: await freePort() });
  const terminal = inTerminal(
    [process.execPath, PROGRAM, "sub", "$SYS/#", "--url", first.url],
    emptyFolder(),
  );
  await terminal.shows("$SYS/broker/messages/stored 0");
  await first.stop();
  await terminal.shows("the connection for $SYS broke");
  const { url } = await broker({ httpPort: first.httpPort, sysIntervalMs: 100 });
  await fetch(`${url}/topics/a/messages`, { method: "POST", body: "x" });
  await terminal.shows("$SYS/broker/messages/stored 1");
  terminal.type("\u0003");
  expect(await terminal.exitCode).toBe(0);
});

it.each([
  [{ sysIntervalMs: 0 }, "$SYS/#", "--sys-interval 0"],
  [{ denySubscribe: ["$SYS/#"] }, "$SYS/#", "forbidden"],
  [{}, "$SYS/#/a", "invalid_filter"],
])(
  "against a node with the settings %j, sub %s exits 1 and names the cause",
  async (settings, filter, expected) => {
    const { code, stderr } = await run(["sub", filter, "--url", (await broker(settings)).url]);
    expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringContaining(expected) });
  },
);

it("sub for $SYS topics reports an error when a proxy does not forward WebSocket connections", async () => {
  const proxy = await node(({ url }, response) => {
    if (url === "/broker/node") json(response, 200, { sysIntervalMs: 10_000 });
    else problem(response, 404, "not_found", "no such path");
  });
  const { code, stderr } = await run([
    "sub",
    "$SYS/#",
    "--url",
    `${proxy.url.replace("//", "//a:b@")}/broker`,
  ]);
  expect(proxy.seen.at(-1)).toMatchObject({ url: "/broker/mqtt", headers: { authorization: "Basic YTpi" } });
  expect({ code, stderr }).toEqual({
    code: 1,
    stderr: expect.stringContaining(`no MQTT over WebSocket at ${proxy.url}/broker/mqtt`),
  });
});
