/** Tests `jangada pub` with conditions, patches and schedules, against a real node. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { balancer, losingFirstAnswers } from "../clients/balancer.ts";
import { jangada } from "./in-process.ts";

let broker: TestNode;
beforeAll(async () => {
  broker = await startTestNode();
});
afterAll(() => broker.close());

const out = async (line: string, url = broker.url): Promise<string> =>
  (await jangada(line, { JANGADA_URL: url })).out.trim();

it("a conditional pub stores its message only once, even when responses are lost", async () => {
  const { url } = await balancer(broker.url, losingFirstAnswers());
  const first = await out(`pub a/b '{"n":1}' --retain --if-absent`, url);
  const second = await out(`pub a/b '{"m":2}' --patch --if-version '"${first}"'`, url);
  for (const flags of ["--patch --if-absent", `--retain --if-version ${first}`])
    await expect(out(`pub a/b {} ${flags}`)).rejects.toMatchObject({
      code: "precondition_failed",
      message: expect.stringContaining(second),
    });
  await out("pub a/b '' --retain --if-present");
  expect(await out("history a/b --format '<%p>'")).toBe('<{"n":1}>\n<{"n":1,"m":2}>\n<>');
});

it.each([`'[{"op":"replace","path":"/n","value":2}]'`, "21", "null", `'"text"'`])(
  "--patch refuses %s, which would replace the whole object",
  async (payload) => {
    await out(`pub whole '{"n":1,"m":1}' --retain`);
    await expect(out(`pub whole ${payload} --patch`)).rejects.toThrow("a patch is an object");
    await out(`pub whole ' {"m":2}' --patch`);
    expect(await out("history whole --last 1")).toBe('{"n":1,"m":2}');
  },
);

it("--every and --cron create schedules, which delayed ls shows", async () => {
  expect(await out("pub s/1 x --every 1h --key hourly")).toMatch(/^hourly\t\d{4}-/);
  await out("pub s/2 x --cron '0 3 * * *' --zone Asia/Kolkata --key nightly");
  expect(await out("delayed ls s/1")).toMatch(/\tevery 1h$/);
  expect(await out("delayed ls s/2")).toMatch(/T21:30:00.*\tcron 0 3 \* \* \* \(Asia\/Kolkata\)$/);
  await expect(out("pub s/3 x --every soon --key k")).rejects.toThrow(/^--every /);
});

it.each([
  ["--if-absent", "add --retain or --patch"],
  ["--retain --if-version ''", "--if-version"],
  ["--retain --if-absent --if-present", "not together with --if-present"],
  ["--retain --if-absent --ndjson", "not together with --ndjson"],
  ["--patch --delay 1s", "not together with --delay"],
  ["--every 1h --cron @daily", "not together with --every"],
  ["--every 1h", "needs --key"],
  ["--zone UTC", "only with --cron"],
])("pub %s is refused with advice", (flags, advice) =>
  expect(out(`pub a x ${flags}`)).rejects.toThrow(advice),
);
