/** Tests `jangada sub --consumer`, with and without `--exec`, as a process against a real node. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { environmentOf } from "../../../src/cli/sub/job-command.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { addConsumer, askConsumer } from "../clients/consumer-admin.ts";
import { emptyFolder, needs } from "./pseudo-terminal.ts";
import { outcomeOf, saying, start } from "./support.ts";

let broker: TestNode;
let client: Jangada;
beforeAll(async () => {
  broker = await startTestNode({ payloadBytesMax: 2 * 1024 * 1024 });
  client = new Jangada(broker.url);
});
afterAll(() => broker.close());

async function queue(name: string, payloads: readonly string[], settings: object = {}): Promise<void> {
  await addConsumer(broker.url, name, settings);
  if (payloads.length > 0) await client.publishBatch(`${name}/a`, payloads);
}

function worker(name: string, flags: readonly string[], env: Record<string, string> = {}) {
  const child = start(["sub", "--url", broker.url, "--consumer", name, ...flags], env);
  onTestFinished(() => void child.kill("SIGKILL"));
  return child;
}

const stateOf = (name: string) => askConsumer(broker.url, name);

describe("without --exec, the worker", () => {
  it("acknowledges the jobs that it has printed, and takes no more than --count", async () => {
    await queue("print", ["1", "2", "3"]);
    const { code, stdout } = await outcomeOf(worker("print", ["--count", "2", "--format", "%t %p"]));
    expect([code, stdout.toString()]).toEqual([0, "print/a 1\nprint/a 2\n"]);
    expect(await stateOf("print")).toMatchObject({ done: 2, open: 0, lag: 1, retried: 0 });
  });

  it("acknowledges nothing when standard output is closed", async () => {
    await queue("closed", ["1", "2"], { maxAttempts: 1 });
    const child = worker("closed", []);
    child.stdout.destroy();
    expect(await outcomeOf(child)).toMatchObject({ code: 0, stderr: "" });
    expect(await stateOf("closed")).toMatchObject({ done: 0, open: 0, lag: 2 });
  });

  it("does not acknowledge a line that is still being written when it is stopped", async () => {
    await queue("unread", ["x".repeat(1_000_000)]);
    const child = worker("unread", []);
    await once(child.stdout, "readable");
    child.kill("SIGTERM");
    await expect.poll(() => stateOf("unread")).toMatchObject({ done: 0, open: 0, lag: 1 });
    child.stdout.destroy();
    expect((await outcomeOf(child)).code).toBe(0);
  });
});

describe("a worker with --exec", () => {
  it("passes the payload and variables to the command unchanged, and withholds the credentials", async () => {
    const folder = emptyFolder();
    await queue("bytes", []);
    const topic = 'bytes/$(touch "$D/run"); `touch $D/run` \'é';
    const payload = Uint8Array.from({ length: 300_000 }, (_, nth) => nth);
    const { id } = await client.publish(topic, payload);
    const command =
      'cat /dev/stdin > "$D/payload"; echo "$JANGADA_TOPIC|$JANGADA_ID|$JANGADA_ATTEMPT|$JANGADA_PASSWORD"';
    const env = { D: folder, JANGADA_PASSWORD: "secret" };
    const { code, stdout } = await outcomeOf(worker("bytes", ["--count", "1", "--exec", command], env));
    expect([code, stdout.toString()]).toEqual([0, `${topic}|${id}|1|\n`]);
    expect(readFileSync(join(folder, "payload")).equals(payload)).toBe(true);
    expect(existsSync(join(folder, "run"))).toBe(false);
    expect(await stateOf("bytes")).toMatchObject({ done: 1, lag: 0 });
  });

  it("passes a message's valid trace context instead of the worker's own", async () => {
    await queue("traced", []);
    const parent = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;
    for (const properties of [
      { traceparent: parent, tracestate: "a=1" },
      { traceparent: parent },
      { traceparent: "junk" },
      {},
    ])
      await client.publish("traced/a", "", { userProperties: Object.entries(properties) });
    const flags = ["--count", "4", "--exec", 'echo "$TRACEPARENT $TRACESTATE"'];
    const { stdout } = await outcomeOf(worker("traced", flags, { TRACEPARENT: "own", TRACESTATE: "o=1" }));
    expect(String(stdout)).toBe(`${parent} a=1\n${parent} \nown o=1\nown o=1\n`);
  });

  it("passes on credentials in the URL only when asked to", () => {
    const base = new URL("http://ann:secret@127.0.0.1:1/");
    expect(environmentOf(base, "c", false)["JANGADA_URL"]).toBe("http://127.0.0.1:1");
    expect(environmentOf(base, "c", true)["JANGADA_URL"]).toBe("http://ann:secret@127.0.0.1:1");
  });

  it("retries a job whose command fails, and records the exit status as the reason", async () => {
    await queue("failing", ["x".repeat(500_000)], { maxAttempts: 2 });
    const { code, stderr } = await outcomeOf(worker("failing", ["--count", "2", "--exec", "exit 3"]));
    expect([code, stderr]).toEqual([0, expect.stringContaining("of failing/a, attempt 2: exit status 3\n")]);
    expect(await stateOf("failing")).toMatchObject({ dead: 1, lastError: { message: "exit status 3" } });
  });

  it("exits 1 and releases the job when the command cannot be started", async () => {
    await queue("missing", ["1", "2", "3"], { maxAttempts: 1 });
    const { code, stderr } = await outcomeOf(worker("missing", ["--exec", join(emptyFolder(), "work.sh")]));
    expect([code, stderr]).toEqual([
      1,
      expect.stringContaining("exec_failed: the command of --exec cannot be started"),
    ]);
    expect(await stateOf("missing")).toMatchObject({ dead: 0, open: 0, lag: 3 });
  });

  it("runs --concurrency commands at a time, and lets them finish after a signal", async () => {
    const gate = join(emptyFolder(), "gate");
    await queue("slow", ["1", "2", "3"]);
    const command = 'echo begun >&2; until [ -e "$GATE" ]; do sleep 0.05; done';
    const child = worker("slow", ["--concurrency", "2", "--exec", command], { GATE: gate });
    await saying(child.stderr, "begun\nbegun\n");
    child.kill("SIGTERM");
    await saying(child.stderr, "stopping when the running commands have finished");
    writeFileSync(gate, "");
    expect((await outcomeOf(child)).code).toBe(0);
    expect(await stateOf("slow")).toMatchObject({ done: 2, open: 0, lag: 1, retried: 0 });
  });

  it("kills the command on a second signal and releases its job", async () => {
    await queue("stuck", ["1"], { maxAttempts: 1 });
    const child = worker("stuck", ["--exec", "echo begun; sleep 25; echo finished"]);
    await saying(child.stdout, "begun");
    // The worker's output closes only after `sleep` has ended, so this also checks that the command was killed.
    const outcome = outcomeOf(child);
    await expect.poll(() => !child.kill("SIGINT")).toBe(true);
    expect((await outcome).stdout.toString()).toBe("");
    expect(await stateOf("stuck")).toMatchObject({ done: 0, open: 0, lag: 1 });
  });
});

/** Returns `pid` and all its descendants. */
function familyOf(pid: number): number[] {
  const rows = execFileSync("ps", ["-A", "-o", "pid=,ppid="], { encoding: "utf8" }).trim().split("\n");
  const pairs = rows.map((row) => row.trim().split(/\s+/).map(Number));
  const family = [pid];
  for (const parent of family) for (const [id = 0, of] of pairs) if (of === parent) family.push(id);
  return family;
}

/** Sends SIGTERM to each process. One may already have exited along with its child or parent. */
function terminate(pids: number[]): void {
  for (const pid of pids) {
    try {
      process.kill(pid, "SIGTERM");
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
  }
}

describe("--exec, when every process gets SIGTERM", () => {
  const JOB = `process.on("SIGTERM", () => setTimeout(async () => {
    console.log((await require("node:stream/consumers").buffer(process.stdin)).length);
    process.exit();
  }, 300));
  setInterval(() => {}, 1000);
  console.error("begun");`;
  const PROGRAM = '"$NODE" -e "$JOB"';

  it.each([
    ["with-exec", `exec ${PROGRAM}`, { done: 1, lag: 0 }],
    ["without-exec", PROGRAM, { done: 1, lag: 0 }],
    ["in-a-list", `cd / && ${PROGRAM} && true`, { done: 1, lag: 0 }],
    // The signal kills the script, so its program's exit status is never reported.
    ["in-a-script", `sh -c '${PROGRAM}; true'`, { done: 0, lag: 1 }],
  ])(
    "a job that handles the signal reads its whole payload, and the worker waits for it: %s",
    async (name, command, state) => {
      await queue(name, ["x".repeat(300_000)], { maxAttempts: 1 });
      const read = join(emptyFolder(), "read");
      const child = worker(name, ["--exec", `${command.replace(PROGRAM, '$& > "$READ"')}`], {
        NODE: process.execPath,
        JOB,
        READ: read,
      });
      await saying(child.stderr, "begun");
      const exited = once(child, "exit");
      terminate(familyOf(Number(child.pid)));
      expect(await exited).toEqual([0, null]);
      expect(readFileSync(read, "utf8")).toBe("300000\n");
      expect(await stateOf(name)).toMatchObject({ ...state, open: 0, dead: 0 });
    },
  );

  it.each([
    ["list", "sh -c 'echo begun >&2; exec sleep 600'; true"],
    ["substitution", `echo "$(sh -c 'echo begun >&2; exec sleep 600')"`],
  ])(
    "a job killed by the signal goes back to the queue, even inside a shell %s that would exit 0",
    async (name, command) => {
      await queue(name, ["1"], { maxAttempts: 1 });
      const child = worker(name, ["--exec", command]);
      await saying(child.stderr, "begun");
      terminate(familyOf(Number(child.pid)));
      expect((await outcomeOf(child)).code).toBe(0);
      expect(await stateOf(name)).toMatchObject({ done: 0, dead: 0, open: 0, lag: 1 });
    },
  );

  it("a job killed just before the worker gets the signal also goes back to the queue", async () => {
    await queue("earlier", ["1"], { maxAttempts: 1 });
    const child = worker("earlier", ["--exec", "echo begun >&2; exec sleep 600"]);
    await saying(child.stderr, "begun");
    terminate(familyOf(Number(child.pid)).reverse());
    expect((await outcomeOf(child)).code).toBe(0);
    expect(await stateOf("earlier")).toMatchObject({ done: 0, dead: 0, open: 0, lag: 1 });
  });
});

describe("--exec kills its command", () => {
  const STUBBORN = `sh -c 'trap "" TERM; echo begun; sleep 20; echo finished'`;

  it.for([
    ["killed", STUBBORN],
    ["killed-timeout", `timeout 60 ${STUBBORN}`],
  ] as const)("when the worker gets SIGKILL (%s)", async ([name, command], context) => {
    if (command.startsWith("timeout")) needs(context, "timeout");
    await queue(name, ["1"]);
    const child = worker(name, ["--exec", command]);
    await saying(child.stdout, "begun");
    child.kill("SIGKILL");
    // The output closes only when all processes of the command have ended.
    expect((await outcomeOf(child)).stdout.toString()).toBe("");
  });

  it("when the lease is lost, even if the command ignores SIGTERM", async () => {
    await queue("lost", ["1"], { ackWaitSeconds: 1 });
    const child = worker("lost", ["--count", "1", "--exec", STUBBORN]);
    await saying(child.stdout, "begun");
    await askConsumer(broker.url, "lost", "PATCH", { seek: "latest" });
    const { stdout, stderr } = await outcomeOf(child);
    expect([stdout.toString(), stderr]).toEqual(["", expect.stringContaining("its lease was lost")]);
  });
});

describe("--exec with exit status 127", () => {
  it("fails only the affected job when the status is occasional, and keeps running the other jobs", async () => {
    await queue("rare", ["127", "0", "0", "127", "0"], { maxAttempts: 2 });
    worker("rare", ["--exec", 'exit "$(cat)"']);
    const lastError = { message: "exit status 127" };
    await expect.poll(() => stateOf("rare")).toMatchObject({ done: 3, dead: 2, lag: 0, lastError });
  });

  it("exits when the command goes missing, before the whole queue becomes dead letters", async () => {
    await queue("removed", ["0", ...Array.from({ length: 150 }, () => "127")], { maxAttempts: 1 });
    const { code, stderr } = await outcomeOf(worker("removed", ["--exec", 'exit "$(cat)"']));
    expect([code, stderr]).toEqual([1, expect.stringContaining("100 jobs were given back")]);
    expect(await stateOf("removed")).toMatchObject({ done: 1, dead: 3, open: 0, lag: 147 });
  });
});

describe("a worker with --respond", () => {
  it("sends the command's output or failure as the reply to a request", async () => {
    await queue("asked", ["plain"]);
    const command = 'read -r word; [ "$word" != bad ] || exit 3; printf "got %s\\0" "$word"';
    const ended = outcomeOf(worker("asked", ["--count", "3", "--exec", command, "--respond"]));
    const ask = (word: string) => client.request("asked/a", word, { timeoutSeconds: 240 });
    const reply = await Promise.race([
      ask("hello"),
      ended.then(({ stderr }) => Promise.reject(new Error(stderr))),
    ]);
    expect(reply.text()).toBe("got hello\0");
    await expect(ask("bad")).rejects.toMatchObject({
      code: "responder_failed",
      message: expect.stringContaining("exit status 3"),
    });
    expect((await ended).stdout.toString()).toBe("got plain\0");
    expect(await stateOf("asked")).toMatchObject({ done: 3, retried: 0 });
  });

  it.each([3_000_000, 100_000_000])(
    "fails the request with responder_failed when an output of %i bytes is too large to send",
    async (bytes) => {
      const name = `long${bytes}`;
      await queue(name, []);
      worker(name, ["--exec", `head -c ${bytes} /dev/zero`, "--respond"]);
      await expect(client.request(`${name}/a`, "", { timeoutSeconds: 240 })).rejects.toMatchObject({
        code: "responder_failed",
        message: expect.stringContaining("output"),
      });
    },
  );

  it("does not run a request whose reply would go to a topic that is not allowed", async () => {
    await queue("picky", [], { maxAttempts: 1 });
    await client.publish("picky/a", "forged", { responseTopic: "door/open" });
    const flags = [
      "--count",
      "2",
      "--exec",
      'word=$(cat); echo "$word" >&2; printf %s "$word"',
      "--respond",
      "--reply-topics",
      "answers/#",
    ];
    const ended = outcomeOf(worker("picky", flags));
    const reply = await client.request("picky/a", "honest", { reply: "answers/1", timeoutSeconds: 240 });
    expect([reply.text(), reply.topic]).toEqual(["honest", "answers/1"]);
    const { stderr } = await ended;
    expect(stderr).toContain("add it to --reply-topics");
    expect(stderr).not.toContain("forged");
  });
});
