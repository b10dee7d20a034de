/** Runs the k6 commands of docs/operations/measuring.md briefly, against a node that requires authentication. */
import { exec } from "node:child_process";
import { afterAll, beforeAll, expect, it } from "vitest";
import { Group } from "../../../load/bench/contestants.ts";
import { Administrator, basic } from "../../../load/lib/accounts.ts";
import { findProgram } from "../../../load/lib/paths.ts";
import { commandsOf } from "../../integration/docs/doc-commands.ts";
import { readText } from "../../tidy/source.ts";

const commands = commandsOf(readText("docs/operations/measuring.md"), "Load testing with k6");
const [publish = "", streams = ""] = commands;
const SMALL = { DURATION: "1", GRACE: "2", STREAMS: "3", RATE: "5", PUBLISHERS: "6", P99_MS: "20000" };
const group = new Group();
let url: string;
let administrator: Administrator;

beforeAll(async () => {
  const { http } = await group.serve({});
  url = `http://${http.host}:${http.port}`;
  administrator = await Administrator.first(http);
});
afterAll(() => group.stop());

function k6(command: string, more = {}, { name, password } = administrator.account) {
  const login = { JANGADA_URL: url, JANGADA_USER: name, JANGADA_PASSWORD: password };
  const env = { PATH: process.env["PATH"], HOME: group.directory(1), ...SMALL, ...login, ...more };
  return new Promise<{ code: number; said: string }>((resolve) => {
    // An empty address turns off k6's own HTTP port.
    exec(`${command} --quiet --no-color --address ''`, { env }, (error, out, err) =>
      resolve({ code: error ? Number(error.code ?? 1) : 0, said: out + err }),
    );
  });
}

it("the manual has a k6 command for each of the three load scenarios", () => {
  expect(commands.map((command) => command.split("/").at(-1))).toEqual([
    "publish.js",
    "streams.js",
    "both.js",
  ]);
});

if (findProgram("k6") === null) process.stderr.write("k6 is not installed: its scenarios are not run\n");
else {
  it.each(commands)("%s passes and leaves no topic", async (command) => {
    const { code, said } = await k6(command);
    expect(code, said).toBe(0);
    expect(said).toMatch(command === publish ? /publishes\.+: [1-9]/ : /whole_streams\.+: 3 /);
    const topics = await fetch(`${url}/topics`, { headers: { authorization: basic(administrator.account) } });
    expect(await topics.json()).toMatchObject({ topics: [] });
  });

  it.each([
    [{ JANGADA_URL: "" }, "set JANGADA_URL"],
    [{ JANGADA_PASSWORD: "wrong" }, "the first publish failed"],
    [{ DURATION: "1m" }, "DURATION must be a whole number"],
    [{ BYTES: "8500000", PUBLISHERS: "1" }, "thresholds on metrics 'checks, publishes'"],
  ])("a k6 run with %o fails, and says why", async (variables, words) => {
    const { code, said } = await k6(publish, variables);
    expect(said).toContain(words);
    expect(code).not.toBe(0);
  });

  it("a user outside @admins can measure publishes, and is told why measuring streams is refused", async () => {
    const account = await administrator.addUser("writer");
    await administrator.grant("writer", ["read", "write"], "bench/#");
    expect(await k6(publish, {}, account)).toEqual({ code: 0, said: expect.stringContaining(" stays: ") });
    expect((await k6(streams, {}, account)).said).toContain("needs a login in @admins");
  });
}
