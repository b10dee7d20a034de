/** Tests the CLI's options for replay, event names, ending a stream, presence and tickets. */
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { linesAs } from "../../../src/cli/sub/sub-lines.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Admin } from "../clients/closed-node.ts";
import { outcomeOf, run, saying, start } from "./support.ts";

let broker: TestNode;
let admin: Admin;
let env: Record<string, string>;
beforeAll(async () => {
  broker = await startTestNode();
  admin = await Admin.close(broker.url);
  env = { JANGADA_URL: broker.url, JANGADA_USER: "root", JANGADA_PASSWORD: admin.account.password };
});
afterAll(() => broker.close());

async function jangada(line: string, input = "", variables = env): Promise<string> {
  const { code, stdout, stderr } = await run(line.split(" "), { env: variables, input });
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  return stdout.toString().trimEnd();
}

it("sub --until-end replays stored messages and exits at the message published with --end", async () => {
  await jangada("pub job --ndjson --event step --end", "1\n2\n3\n");
  expect(await jangada("sub job --last 3 --until-end --format %e:%p")).toBe("step:2\nstep:3\n:");
  const [id, ticket] = await Promise.all([
    jangada("pub other done --end"),
    jangada("ticket other --expires 1m"),
  ]);
  expect(await jangada(`sub --ticket ${ticket} --since 10m --until-end`, "", {})).toBe("done");
  expect((await run(["sub", "--ticket", `${ticket}A`])).stderr).toMatch(
    /login_failed: .*; jangada ticket makes one\n$/,
  );
  expect(await jangada(`sub other --from ${id} --until-end`)).toBe("");
});

it("sub --until-end warns that retention may have removed the end marker, and waits for new messages", async () => {
  await jangada("retention set reused --age 1s");
  await jangada("pub reused old --end");
  await expect.poll(() => jangada("history reused --since 1h"), { interval: 500 }).toBe("");
  await jangada("retention set reused --age 1h");
  const reader = start("sub reused --from earliest --until-end".split(" "), env);
  onTestFinished(() => void reader.kill("SIGKILL"));
  await saying(reader.stderr, "its end may have been among them");
  await Promise.all([saying(reader.stdout, "new"), jangada("pub reused new --end")]);
});

it("sub prints a message's event name on a terminal, but only the payload to a pipe", () => {
  const record = { event: "step", payload: "1" };
  expect([true, false].map((isTerminal) => String(linesAs("payload", isTerminal)(record)))).toEqual([
    "[step] 1\n",
    "1\n",
  ]);
});

it("sub --presence marks the subscriber as online, and clears that mark on exit", async () => {
  const holder = start("sub on/+ --presence on/ana --info busy --grace 0".split(" "), env);
  onTestFinished(() => void holder.kill("SIGKILL"));
  await saying(holder.stdout, '"info":"busy"');
  const watcher = start("sub on/+ --retained --count 2".split(" "), env);
  await saying(watcher.stdout, '"info":"busy"');
  holder.kill("SIGTERM");
  expect((await outcomeOf(watcher)).stdout.toString()).toBe("\n");
});

it("jangada presence clients prints the current setting, and changes it when given on or off", async () => {
  expect(await jangada("presence clients")).toBe("off");
  expect(await jangada("presence clients on --json")).toBe('{"enabled":true}');
  expect(await jangada("presence clients off")).toBe("off");
});

it("a user without permission to read the presence list can still chat", async () => {
  const { password } = await admin.addUser("eva", "chat/r/said");
  const chat = start(["chat", "r", "--mqtt", `mqtt://127.0.0.1:${broker.mqttPort}`], {
    ...env,
    JANGADA_USER: "eva",
    JANGADA_PASSWORD: password,
  });
  onTestFinished(() => void chat.kill("SIGKILL"));
  chat.stdin.write("/who\nhello\n");
  expect(await saying(chat.stdout, "eva: hello")).toContain("the list needs permission to read");
});

it.each([
  ["sub t --from earliest --last 1", "flag --last: not together with --from"],
  ["sub t --info a", "flag --info: only with --presence"],
  ["sub --ticket abc", "flag --ticket: the whole address"],
  ["presence clients yes", "takes on or off"],
])("%s is a usage error", async (line, said) => {
  expect(await run(line.split(" "), { env })).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(said),
  });
});
