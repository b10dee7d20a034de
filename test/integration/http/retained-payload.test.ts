/** Tests reading a retained message as a raw payload. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { expectProblem } from "../../support/answers.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";

let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost();
});
afterAll(() => host.close());

async function retain(body: string | Buffer, headers: Record<string, string>): Promise<string> {
  const address = `${host.url}/topic/messages?topic=hall/state&retain=true`;
  const answer = await fetch(address, { method: "POST", body: Buffer.from(body), headers });
  return ((await answer.json()) as { id: string }).id;
}

const read = (headers = {}) => fetch(`${host.url}/topic/retained/payload?topic=hall/state`, { headers });

it("the raw retained payload has the published bytes, content type and properties, and an ETag", async () => {
  const bytes = Buffer.from([0, 0xff, 0x0d, 0x0a]);
  const id = await retain(bytes, { "Content-Type": "image/png", "Jangada-User-Property": "a=b" });
  for (const answer of [await read(), await fetch(`${host.url}/topics/hall%2Fstate/retained/payload`)]) {
    expect(Buffer.from(await answer.arrayBuffer())).toEqual(bytes);
    expect(Object.fromEntries(answer.headers)).toMatchObject({
      "content-type": "image/png",
      "jangada-user-property": "a=b",
      etag: `"${id}"`,
      "cache-control": "no-store",
    });
  }
  const known = await read({ "If-None-Match": `"${id}"` });
  expect([known.status, await known.text()]).toEqual([304, ""]);
});

it.each([
  ["application/json", "application/json"],
  ["text/html; charset=latin1", "text/html; charset=latin1"],
  ["", "application/octet-stream"],
  ["no type", "application/octet-stream"],
  ["Text/JavaScript", "text/plain"],
  ["text/plain; a=b, application/ecmascript", "text/plain"],
])(
  "a retained payload of type %j is served as %s, with headers that stop browsers from running it",
  async (given, answered) => {
    await retain("<script>1</script>", { "Content-Type": given });
    expect(Object.fromEntries((await read()).headers)).toMatchObject({
      "content-type": answered,
      "content-security-policy": "sandbox; default-src 'none'",
      "x-content-type-options": "nosniff",
      "cross-origin-resource-policy": "same-origin",
    });
  },
);

it("a cleared retained payload returns 404", async () => {
  await retain("on", {});
  await retain("", {});
  await expectProblem(await read(), 404, "retained_not_found");
});

it.each(["*/*", "text/html", "application/octet-stream"])(
  "/topic/retained still returns the JSON record for Accept: %s",
  async (accept) => {
    const id = await retain("<b>on</b>", { "Content-Type": "text/html" });
    const answer = await fetch(`${host.url}/topic/retained?topic=hall/state`, { headers: { accept } });
    expect(await answer.json()).toMatchObject({ id, payload: "<b>on</b>", contentType: "text/html" });
  },
);
