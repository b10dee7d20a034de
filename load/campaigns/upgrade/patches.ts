/**
 * Sends a flood of JSON patches during an upgrade. Releases differ in which patches they refuse, so this shows whether
 * old and new processes agree.
 */
import { strict as assert } from "node:assert";
import type { Cluster } from "../../lib/cluster.ts";
import { askOnce } from "../../lib/http-client.ts";
import { patching, readValue } from "../../lib/retained-api.ts";
import { askAt } from "../harness/probes.ts";

const TOPIC = "shop/document";
const DOCUMENT_BYTES = 900_000;
/** The number of patches sent to each process. Together they copy more data than one log entry is allowed to. */
const PATCHES = 12;

let floods = 0;

/** Sends the patches, and checks that every process has exactly the acknowledged fields. */
export async function patchAtAll({ nodes, edges }: Cluster): Promise<void> {
  const all = [...nodes, ...edges];
  floods += 1;
  const topic = `${TOPIC}/${floods}`;
  for (const { http } of all.slice(0, 1)) {
    const first = await askOnce(
      http,
      ...patching(topic, JSON.stringify({ text: "x".repeat(DOCUMENT_BYTES) })),
    );
    assert.equal(first.status, 200, first.body);
  }
  const taken: string[] = [];
  // Flood one process at a time. A flood of all at once can delay other clients beyond their timeouts on a busy machine.
  for (const { id, http } of all)
    await Promise.all(
      Array.from({ length: PATCHES }, async (_, nth) => {
        const field = `${id}-${nth}`;
        const { status, body } = await askOnce(http, ...patching(topic, JSON.stringify({ [field]: 1 })));
        assert(status === 200 || status === 503, `a patch got ${status} ${body} at node ${id}`);
        if (status === 200) taken.push(field);
      }),
    );
  for (const node of all) {
    const { text: _, ...fields } = JSON.parse((await readValue(askAt(node), topic)).payload);
    assert.deepEqual(Object.keys(fields).sort(), taken.toSorted(), `node ${node.id} has other patches`);
  }
}
