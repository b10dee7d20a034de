/** Tests that schemas outlast their process, and what a new schema means for the messages that are already stored. */
import { expect, it } from "vitest";
import { testDirectory } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { nodeIn, said } from "../backup/support.ts";
import { Api } from "../consumers/api.ts";
import { edgeOf, started } from "../edges/stage.ts";
import { FAULT, INVALID, SCHEMA, schemaOf, setSchema, storedIn, VALID } from "./support.ts";

const refuses = async ({ url }: { url: string }) =>
  expect((await new Api(url).ask("POST /topic/messages?topic=t", INVALID)).outcome).toBe("invalid_payload");

it("schemas and their counts survive a restart and a backup, and reach a new edge with the state", async () => {
  const folder = testDirectory("schemas");
  const first = await nodeIn(`${folder}/data`);
  const api = new Api(first.url);
  for (const filter of ["removed", "t"]) await setSchema(api, filter);
  await api.do("DELETE /schemas?filter=removed");
  await refuses(first);
  const listed = await api.do("GET /schemas");
  expect(listed).toMatchObject({ schemas: [{ filter: "t", schema: SCHEMA, refused: 1 }] });
  await said(`backup ${folder}/backup --url ${first.url}`);
  await first.stop();
  await said(`restore ${folder}/backup --data-dir ${folder}/restored`);

  for (const directory of ["data", "restored"]) {
    const node = await nodeIn(`${folder}/${directory}`);
    const again = new Api(node.url);
    expect(await again.do("GET /schemas")).toEqual(listed);
    await refuses(node);
    if (directory === "data") await refuses(await edgeOf([node]));
    await again.publish("t", VALID);
    await again.publish("removed", INVALID);
  }
});

it("a new schema changes no stored message, and a trial lists those that are invalid", async () => {
  const { url, mqttPort } = await started();
  const api = new Api(url);
  await api.publish("t", VALID);
  await api.do("POST /topic/messages?topic=t&retain=true", INVALID);
  await api.do("POST /topic/messages?topic=t&delay=1h&key=later", INVALID);
  await connectMqttJs(mqttPort, { clientId: "truck", will: { topic: "t", payload: Buffer.from(INVALID) } });
  const trial = await api.do("POST /schemas/check?filter=t", SCHEMA);
  expect(trial).toMatchObject({ checked: 5, invalid: 4, next: null });
  expect(trial.examples).toMatchObject(
    ["retained", "delayed", "will", "message"].map((kind) => ({ kind, topic: "t", reason: FAULT })),
  );

  await eventually(() => api.do("PUT /schemas?filter=t&force=true", SCHEMA));
  expect(await storedIn(api, "t")).toEqual([VALID, INVALID]);
  await refuses(api);
  expect(await api.do("PUT /schemas?filter=t", SCHEMA)).toEqual({ changed: [], warnings: [] });
  expect((await schemaOf(api, "t")).refused).toBe(1);

  const withFault = (filter: string, schema: object) => ({
    schemas: [
      { filter: "new", schema: {} },
      { filter, schema },
    ],
  });
  expect((await api.ask("POST /schemas", withFault("u", { type: 1 }))).outcome).toBe("invalid_schema");
  expect((await api.ask("POST /schemas", withFault("$SYS/#", {}))).outcome).toBe("invalid_filter");
  expect((await api.ask("DELETE /schemas?filter=new")).outcome).toBe("schema_not_found");
});
