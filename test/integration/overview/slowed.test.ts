/** Tests on a real node that the overview and the metrics name the clients that wait for their turns. */
import { expect, it } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { clientAt, started } from "../edges/stage.ts";

it("a busy client is named as slowed, and a light one is not", async () => {
  const node = await started();
  const [busy, light] = [
    await clientAt(node, { clientId: "busy" }),
    await clientAt(node, { clientId: "light" }),
  ];
  const picture = Buffer.alloc(1_000_000);
  await eventually(async () => {
    const burst = Array.from({ length: 16 }, () => busy.publishAsync("pictures", picture, { qos: 1 }));
    await Promise.all([...burst, light.publishAsync("readings", "1", { qos: 1 })]);
    const { slowed } = (await (await fetch(`${node.url}/overview`)).json()) as { slowed: { id: string }[] };
    expect(slowed.map(({ id }) => id)).toEqual(["busy"]);
  });
  const metrics = await (await fetch(`${node.url}/metrics`)).text();
  expect(metrics.match(/(?<=^jangada_client_slowed_ratio\{client=")\w+/gm)).toEqual(["busy"]);
});
