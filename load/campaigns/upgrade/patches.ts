/** Releases differ in which patches of a flood they refuse, so a flood shows whether old and new processes still decide alike. */
import { strict as assert } from "node:assert";
import type { Cluster } from "../../lib/cluster.js";
import { askOnce } from "../../lib/http-client.js";
import { patching, readValue } from "../../lib/retained-api.js";
import { askAt } from "../harness/probes.js";

const TOPIC = "shop/document";
const DOCUMENT_BYTES = 900_000;
/** At each process, more than an envelope may copy. */
const PATCHES = 12;

let floods = 0;

/** Rejects unless every process then has the fields of exactly the acknowledged patches. It does nothing in a group without patches. */
export async function patchAtAll({ nodes, edges }: Cluster): Promise<void> {
  const all = [...nodes, ...edges];
  floods += 1;
  const topic = `${TOPIC}/${floods}`;
  for (const { http } of all.slice(0, 1)) {
    const first = await askOnce(
      http,
      ...patching(topic, JSON.stringify({ text: "x".repeat(DOCUMENT_BYTES) })),
    );
    // A release without patches may have the path, for reading.
    if (first.status === 404 || first.status === 405 || first.body.includes('"upgrade_pending"')) return;
    assert.equal(first.status, 200, first.body);
  }
  const taken = await Promise.all(
    all.flatMap(({ id, http }) =>
      Array.from({ length: PATCHES }, async (_, nth) => {
        const field = `${id}-${nth}`;
        const { status, body } = await askOnce(http, ...patching(topic, JSON.stringify({ [field]: 1 })));
        assert(status === 200 || status === 503, `a patch got ${status} ${body} at node ${id}`);
        return status === 200 ? [field] : [];
      }),
    ),
  );
  for (const node of all) {
    const { text: _, ...fields } = JSON.parse((await readValue(askAt(node), topic)).payload);
    assert.deepEqual(Object.keys(fields).sort(), taken.flat().sort(), `node ${node.id} has other patches`);
  }
}
