/** Tests how an embedded broker affects its host process. Each host is a separate program, which must exit by itself. */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { build } from "esbuild";
import { expect, it, onTestFinished } from "vitest";
import { builtFile, repositoryRoot } from "../../../load/lib/paths.ts";
import { memoryLimitOf } from "../../../src/base/limits/memory.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { readText } from "../../tidy/source.ts";
import { saying, start } from "../cli/support.ts";
import { CLEAN, host, PRELUDE, run } from "./host-program.ts";

function endWithTest(child: ChildProcess): void {
  const exited = once(child, "exit");
  onTestFinished(async () => {
    child.kill();
    await exited;
  });
}

it("a broker prints nothing, adds only an exit listener, and lets the host exit after close", async () => {
  const outcome = await host(`
    const listened = () => process.eventNames().map((name) => [String(name), process.listenerCount(name)]);
    console.log();
    const before = listened();
    const broker = await startBroker();
    say(listened().filter(([name, count]) => count !== before.find(([other]) => other === name)?.[1]));
    await broker.client.subscribe("#");
    await broker.client.consumers.set("c", { filters: ["jobs/#"] });
    const worker = broker.client.consume("c").next();
    await broker.client.publish("a", "later", { delay: "1h" });
    await broker.close();
    await worker;
    say(JSON.stringify(listened()) === JSON.stringify(before));
  `);
  expect(outcome).toEqual({ ...CLEAN, said: [[["exit", expect.any(Number)]], true] });
});

it("a signal ends the host as it would without a broker", async () => {
  const { ended } = await host(
    `await startBroker({ dataDir: process.env.TMPDIR }); process.kill(process.pid, "SIGTERM");`,
  );
  expect(ended).toBe("SIGTERM");
});

it("a host that exits with open brokers keeps its exit code, and leaves no folder", async () => {
  const outcome = await host(`
    const brokers = await Promise.all([startBroker(), startBroker()]);
    for (const { client } of brokers) for (let n = 0; n < 200; n++) client.publish("a", "busy").catch(() => {});
    await brokers[0].client.publish("a", "b");
    process.exit(3);
  `);
  expect(outcome).toEqual({ ...CLEAN, ended: 3, said: [] });
});

it("a failed start of an embedded broker leaves nothing behind", async () => {
  const outcome = await host(`
    const taker = await startBroker({ peerPort: 0 });
    const port = Number(new URL(taker.url).port);
    for (const options of [{ mqttPort: port }, { httpPort: port }, { peerPort: port }, { edgeOf: taker.url, mqttPort: port }, { workers: 2, mqttPort: port }, { tlsCert: "none" }])
      say(await startBroker(options).catch(({ code }) => code));
    say(await startBroker({ signal: AbortSignal.timeout(50) }).catch(({ name }) => name));
    await taker.close();
  `);
  expect(outcome).toEqual({
    ...CLEAN,
    said: [...["", "", "peer_", "", ""].map((of) => `${of}port_taken`), "invalid_option", "TimeoutError"],
  });
});

it("a failing broker emits an error event, or a warning if nothing listens, and the host program keeps running", async () => {
  const outcome = await host(`
    for (const listens of [true, false]) {
      const broker = await startBroker({ logSegmentBytes: "17MiB" });
      const closed = new Promise((resolve) => broker.on("close", resolve));
      if (listens) broker.on("error", ({ name, code }) => say([name, code]));
      fs.rmSync(broker.dataDir, { recursive: true, maxRetries: 5 });
      const fill = async () => { for (;;) await broker.client.publish("a", "x".repeat(1_000_000)); };
      await Promise.all([closed, fill().catch(() => {})]);
      await broker.close();
    }
  `);
  const stderr = expect.stringMatching(/^\(node:\d+\) \[disk_failed\] BrokerError: /);
  expect(outcome).toEqual({ ...CLEAN, stderr, said: [["BrokerError", "disk_failed"]] });
});

it.each([
  ["null.shop", /has thrown TypeError: Cannot read properties of null .* at .*eval.*:\d+/],
  ['({ user: "ana", expiresIn: Number("1h") })', /expiresIn must be a number of seconds/],
  ['({ user: "ana", expiresAt: new Date("soon") })', /expiresAt must be a Date/],
  ["true", /its response is not valid: the response must be an object/],
])("without a logger, an authenticate that returns %s causes one warning", async (answer, words) => {
  const { stderr, ...outcome } = await host(`
    const broker = await startBroker({ authenticate: () => ${answer} });
    for (const login of ["ana:zq1", "ana:zq2"])
      say((await fetch(broker.url + "/topics", { headers: { authorization: "Basic " + btoa(login) } })).status);
    await broker.close();
  `);
  expect(outcome).toEqual({ ended: 0, left: [], said: [503, 503] });
  expect(stderr.match(/JangadaWarning: authenticate has failed.*/g)).toEqual([expect.stringMatching(words)]);
});

it("a logger that throws does not affect the broker", async () => {
  const outcome = await host(`
    const fail = () => { throw new Error("the log is closed"); };
    const broker = await startBroker({ logger: { debug: fail, info: fail, warn: fail, error: fail } });
    say((await broker.client.publish("a", "b")).offset);
    await broker.close();
  `);
  expect(outcome).toEqual({ ...CLEAN, said: [0] });
});

it("brokers keep their leader and keep serving while the host program blocks its event loop for five seconds", async () => {
  const outcome = await host(`
    import { execFileSync } from "node:child_process";
    const first = await startBroker({ peerPort: 0 });
    const all = [first, ...(await Promise.all([2, 3].map((nodeId) => startBroker({ nodeId, join: first.url, peerPort: 0 }))))];
    const terms = () => Promise.all(all.map(async ({ url }) => (await (await fetch(url + "/cluster")).json()).term));
    const before = await terms();
    for (const end = Date.now() + 5_000; Date.now() < end; );
    execFileSync(process.execPath, ["--eval", 'fetch(process.argv[1], { method: "POST", body: "meanwhile" })', all[1].url + "/topics/a/messages"]);
    say([before, await terms()]);
    for await (const message of all[1].client.history("a")) say(message.text());
    await Promise.all(all.map(({ close }) => close()));
  `);
  const before = outcome.said[0]?.[0];
  expect(outcome).toEqual({ ...CLEAN, said: [[before, before], "meanwhile"] });
  expect(before).toEqual(Array(3).fill(expect.any(Number)));
});

it.each([
  ["--max-old-space-size=128", "", 128],
  ["", "--max-old-space-size=128 --max-semi-space-size=64", 128],
  // This limit is set at run time, so it does not appear in the flags.
  ["", "", 128, 'v8.setFlagsFromString("--max-old-space-size=128");'],
  ["--max-semi-space-size=64", "", 384],
  ["--max-old-space-size=2048", "", 384],
  ["", "", 384, 'process.env.NODE_OPTIONS = "--max-semi-space-size=256";'],
])(
  "with the flags %j and NODE_OPTIONS %j, the broker assumes a heap of %i MiB",
  async (flag, NODE_OPTIONS, mib, first = "") => {
    const code = `import v8 from "node:v8"; ${first}
    const skip = () => {};
    const broker = await startBroker({ memory: "512MiB", httpPort: 0, logger: { debug: skip, info: skip, warn: say, error: say } });
    say(Number(/^jangada_memory_limit_bytes.* (\\d+)/m.exec(await (await fetch(broker.url + "/metrics")).text())[1]));
    await broker.close();`;
    const args = [flag, "--input-type=module", "--eval", PRELUDE + code].filter(Boolean);
    const { said } = await run(args, { NODE_OPTIONS });
    const warning = expect.stringMatching(
      /--max-old-space-size limits the broker's heap to 128 MiB.* option memory/,
    );
    const limit = memoryLimitOf({ heapBytes: mib * 2 ** 20, totalBytes: 512 * 2 ** 20 });
    expect(new Set(said)).toEqual(new Set([...(mib === 128 ? [warning] : []), limit]));
  },
);

it("in a host with a small heap, the broker refuses new data and names the flag that raises the limit", async () => {
  const code = `const skip = () => {};
    let error;
    const logged = new Promise((resolve) => (error = resolve));
    const broker = await startBroker({ logger: { debug: skip, info: skip, warn: skip, error: (text) => error(text) } });
    const payload = "x".repeat(400);
    const fill = async () => {
      for (let round = 0; ; round++)
        await broker.client.transaction({ publish: Array.from({ length: 500 }, (_, at) => ({ topic: round + "/" + at, payload, retain: true })) });
    };
    const refused = await fill().catch(({ code }) => code);
    say(await logged);
    say(refused);
    say((await broker.client.retained("0/0")).text() === payload);
    await broker.close();`;
  const { said, ...outcome } = await run(["--input-type=module", "--eval", PRELUDE + code], {
    // With a semi-space almost as large as the heap, V8 collects so often that the close can time out.
    NODE_OPTIONS: "--max-old-space-size=80 --max-semi-space-size=16",
  });
  expect(outcome).toEqual(CLEAN);
  const advice = expect.stringMatching(/memory is full.*raise the option memory, and --max-old-space-size/);
  expect(said).toEqual([advice, "memory_full", true]);
});

it("under node --watch, messages about loaded files are not mistaken for login requests", async () => {
  const app = join(testDirectory("host"), "app.mjs");
  writeFileSync(
    app,
    `import { startBroker } from ${JSON.stringify(builtFile("embed/server.js"))};
    const asked = [];
    const broker = await startBroker({ workers: 2, authenticate: (question) => (asked.push(question?.user), { user: "ana" }) });
    const { status } = await fetch(broker.url + "/topics", { headers: { authorization: "Basic " + btoa("ana:coconut") } });
    await broker.close();
    console.log(JSON.stringify([status, asked]));`,
  );
  const child = spawn(process.execPath, ["--watch", app], {
    env: { ...process.env, TMPDIR: testDirectory("host") },
  });
  endWithTest(child);
  expect(await saying(child.stdout, "]]")).toContain('[200,["ana"]]');
});

it("a node and its workers ignore node --watch messages on their IPC channel", async () => {
  const reporter = `const send = process.send?.bind(process);
    if (send) process.send = (...args) => {
      send(...args);
      send({ "watch:import": [] });
      process.emit("message", { "watch:import": [] });
    };`;
  const node = start(
    ["serve", "--workers=2", "--mqtt-port=0", "--http-port=0", `--data-dir=${testDirectory("host")}`],
    {
      NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(reporter)}`,
    },
  );
  endWithTest(node);
  const [, http] = /"http":"(.+?)"/.exec(await saying(node.stdout, '"ready"')) ?? [];
  expect((await fetch(`http://${http}/topics/a/messages`, { method: "POST", body: "b" })).status).toBe(201);
});

it("the programs in docs/web/embedding.md work", async () => {
  const [first, withOptions, cluster] = Array.from(
    readText("docs/web/embedding.md").matchAll(/```js\n(.*?)```/gs),
    ([, code]) => code!,
  );
  const program = (code = "") =>
    run(["--input-type=module", "--eval", code.replace("message.text()", "JSON.stringify($&)")]);
  expect(await program(first)).toEqual({ ...CLEAN, said: ["hello"] });
  expect(await program(cluster)).toEqual({ ...CLEAN, said: [] });
  const local = withOptions!
    .replace(/1883|8080/g, "0")
    .replace('".data"', JSON.stringify(testDirectory("host")))
    .replace("console", "undefined");
  const device = `const headers = { authorization: "Basic " + btoa("ana:coconut") };
    console.log((await fetch(broker.url + "/topic/messages?topic=devices/ana/up", { method: "POST", headers, body: "1" })).status);
    process.kill(process.pid, "SIGTERM");`;
  expect(await program(local + device)).toEqual({ ...CLEAN, said: [201] });
});

it.each(["esm", "cjs"] as const)(
  "in a bundle (%s), startBroker fails and names the remedy",
  async (format) => {
    const outfile = join(testDirectory("host"), format === "esm" ? "app.mjs" : "app.cjs");
    const contents = `${PRELUDE} startBroker().catch(({ code, message }) => say([code, message]));`;
    const stdin = { contents, resolveDir: join(repositoryRoot(), "dist") };
    await build({
      stdin,
      outfile,
      format,
      bundle: true,
      platform: "node",
      logLevel: "error",
      tsconfigRaw: {},
    });
    expect(await run([outfile])).toEqual({
      ...CLEAN,
      said: [["bundled", expect.stringContaining("--external:jangada")]],
    });
  },
);
