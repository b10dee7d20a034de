/** Tests a webhook's custom headers and rate limit settings. */
import { expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { receiver } from "../../support/endpoints.ts";
import { until } from "../../support/until.ts";
import { ask } from "../http/access/closed-host.ts";
import { startTlsNode } from "../tls/support.ts";

const PATH = "/consumers/crm";
const headers = { Authorization: "Bearer sesame", "X-Team": " blue " };
const masked = { Authorization: "***", "X-Team": "***" };

async function webhook() {
  const own = await autoClose(startTlsNode());
  const { url: to, calls } = await receiver();
  const send = async (line: string, body?: unknown) =>
    (await ask(`http://${own.node.http}`, line, {}, body)).json;
  const pushed = async (seen = calls) => {
    const before = seen.length;
    await send("POST /topic/messages?topic=crm", "1");
    await until(() => seen.length > before);
    return seen.at(-1)?.headers;
  };
  const made = await send(`PUT ${PATH}`, { filters: ["crm"], to, headers, maxRate: 500 });
  return { own, to, send, pushed, made };
}

it("a webhook's custom headers are sent and survive other changes, but their values are never shown or logged", async () => {
  const { own, to, send, pushed, made } = await webhook();
  const answers = [
    made,
    await send(`PATCH ${PATH}`, { maxOpen: 3, to: `${to}/hook` }),
    await send(`POST ${PATH}/rotate`, {}),
    await send(`PUT ${PATH}`, { filters: ["crm"], to, headers: masked, maxRate: 500 }),
    (await send("GET /consumers")).consumers[0],
  ];
  for (const answer of answers) expect(answer).toMatchObject({ headers: masked, maxRate: 500 });
  expect(await pushed()).toMatchObject({ authorization: "Bearer sesame", "x-team": "blue" });
  expect(JSON.stringify([answers, own.lines])).not.toContain("sesame");
  expect(JSON.stringify(own.lines)).toContain("X-Team");

  await send(`PATCH ${PATH}`, { headers: { authorization: "***" } });
  const fewer = await pushed();
  expect([fewer?.authorization, fewer?.["x-team"]]).toEqual(["Bearer sesame", undefined]);
  const bare = await send(`PATCH ${PATH}`, { headers: null, maxRate: null });
  expect([bare.headers, bare.maxRate, (await pushed())?.authorization]).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
});

it("moving a webhook to another origin requires giving its header values again", async () => {
  const { send, pushed } = await webhook();
  const { url: to, calls } = await receiver();
  for (const change of [{ to }, { to, headers: masked }])
    expect((await send(`PATCH ${PATH}`, change)).detail).toContain("give the headers again");
  await send(`PATCH ${PATH}`, { to, headers: { Authorization: "Bearer other" } });
  expect(await pushed(calls)).toMatchObject({ authorization: "Bearer other" });
});

it("invalid webhook headers and rate limits are refused with the cause, without echoing a header value", async () => {
  const { to, send } = await webhook();
  const many = Object.fromEntries(Array.from({ length: 33 }, (_, at) => [`X-${at}`, "sesame"]));
  const cases: [object, string][] = [
    [{ headers: { "X-A": "sesame\r\nX-B: 1" } }, "one line"],
    [{ headers: { "X-A": "sesame ☃" } }, "printable ASCII"],
    [{ headers: { "X-A": " " } }, "not empty"],
    [{ headers: { "X-A: sesame": "1" } }, "no colon"],
    [{ headers: { "X-A": "sesame", "x-a": "sesame" } }, "twice"],
    [{ headers: { "X-New": "***" } }, "give its value"],
    [{ headers: { "X-A": "sesame".repeat(2_000) } }, "8192 bytes"],
    [{ headers: many }, "at most 32"],
    [{ headers: ["X-A: sesame"] }, "names with their values"],
    ...["Host", "content-length", "Transfer-Encoding", "Webhook-Signature", "Jangada-Topic"].map(
      (name): [object, string] => [{ headers: { [name]: "sesame" } }, "for Jangada to set"],
    ),
    [{ to: to.replace("//", "//ann:sesame@") }, "sent as Authorization too"],
    [{ to: null, headers }, "only a webhook"],
    [{ to: "mqtt://127.0.0.1:1", headers }, "only a webhook"],
    [{ to: null, maxRate: 5 }, "needs `to`"],
    [{ maxRate: 0 }, "messages a second"],
  ];
  for (const [change, cause] of cases) {
    const refusal = await send(`PATCH ${PATH}`, change);
    expect(refusal).toMatchObject({ code: "invalid_request", detail: expect.stringContaining(cause) });
    expect(JSON.stringify(refusal)).not.toContain("sesame");
  }
});
