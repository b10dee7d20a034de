/** Tests the request that a webhook receiver gets, verified with the Standard Webhooks library. */
import { expect, it } from "vitest";
import { makeDestination, rotateSecret } from "../../../src/protocols/webhook/destination.ts";
import { buildMessageProperties, EMPTY_PROPERTIES } from "../../../src/state-machine/message-properties.ts";
import { isSigned, receiver } from "../../support/endpoints.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { MESSAGE, testSender } from "./support.ts";

it("a request is signed, and its webhook-id is the same for retries but unique per message and consumer", async () => {
  const { url, port, calls } = await receiver();
  const { destination, secret } = makeDestination({ url: `${url}/hook?a=b`, body: "record" }, "");
  const { send } = testSender();
  for (const other of [{}, { attempt: 2 }, { id: "8-0-abcd" }, { consumer: "crm.v2" }])
    expect(await send(url, { destination, ...other })).toEqual({ kind: "done" });
  expect(calls.map((call) => isSigned(call, String(secret)))).toEqual([true, true, true, true]);
  const record = { id: "7-0-abcd", topic: "orders/1", offset: 3, timestamp: 1_234, payload: "olá" };
  expect(JSON.parse(String(calls[0]?.body))).toEqual(record);
  expect(calls[1]).toMatchObject({
    path: "/hook?a=b",
    headers: { host: `127.0.0.1:${port}`, "content-type": "application/json", "jangada-attempt": "2" },
  });
  const ids = calls.map(({ headers }) => headers["webhook-id"]);
  expect(ids[1]).toBe(ids[0]);
  expect(new Set(ids).size).toBe(3);
  expect(ids.join("")).toMatch(/^[\w-]+$/);
});

it("after a webhook's secret is rotated, requests are also signed with the old secret until the grace period ends", async () => {
  const { url, calls } = await receiver();
  const clock = new ManualClock(Date.now());
  const { send } = testSender({ clock });
  const first = makeDestination({ url, body: "record" }, "");
  const second = rotateSecret(first.destination, 1_000, clock.nowMs());
  const third = rotateSecret(second.destination, 0, clock.nowMs());
  const signers = async (destination: string) => {
    await send(url, { destination });
    return [first, second, third].map(({ secret }) => isSigned(calls.at(-1), String(secret)));
  };
  const changed = makeDestination({ url, body: "payload" }, second.destination);
  expect(await signers(second.destination)).toEqual([true, true, false]);
  expect(await signers(changed.destination)).toEqual([true, true, false]);
  expect(await signers(third.destination)).toEqual([false, false, true]);
  clock.advance(1_000);
  expect(await signers(second.destination)).toEqual([false, true, false]);
});

it("a raw payload is sent unchanged, and topics and properties cannot inject headers", async () => {
  const { url, calls } = await receiver();
  const { destination, secret } = makeDestination({ url, body: "payload" }, "");
  const message = {
    ...MESSAGE,
    topic: { id: 1, name: "salão/a\r\nX-Added: 1" },
    payload: Buffer.from([0xff, 0, 0xfe]),
    properties: buildMessageProperties({ ...EMPTY_PROPERTIES, userProperties: [["a=b", "c\r\n,"]] }),
  };
  const { send } = testSender();
  for (const contentType of ["text/csv; charset=utf-8", "", "a/b\r\nX-Added: 1", "text/日本"])
    await send(url, { destination, message: { ...message, contentType } });
  expect(calls.map(({ headers }) => headers["content-type"])).toEqual([
    "text/csv; charset=utf-8",
    ...Array(3).fill("application/octet-stream"),
  ]);
  expect([calls[0]?.body, isSigned(calls[0], String(secret))]).toEqual([message.payload, true]);
  expect(calls[0]?.headers).toMatchObject({
    "jangada-topic": "sal%C3%A3o/a%0D%0AX-Added%3A%201",
    "jangada-user-property": "a%3Db=c%0D%0A%2C",
    "jangada-id": "7-0-abcd",
    "jangada-offset": "3",
    "jangada-timestamp": "1234",
    "jangada-consumer": "crm",
  });
});

it.each([
  ["ann:p%40ss", "ann:p@ss"],
  ["zé:100%", "zé:100%"],
  ["token", "token:"],
])("the URL credentials %s are sent as Basic authentication", async (login, plain) => {
  const { url, port, calls } = await receiver();
  await testSender().send(url.replace("//", `//${login}@`));
  const authorization = `Basic ${Buffer.from(plain).toString("base64")}`;
  expect(calls[0]?.headers).toMatchObject({ authorization, host: `127.0.0.1:${port}` });
});
