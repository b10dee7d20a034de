/** Tests that an edge that cannot serve reports the cause and the remedy. */
import { expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { defaultConfig } from "../../../src/config/config.ts";
import { feedLimits } from "../../../src/node/ports.ts";
import { Link } from "../../../src/replica/feed/link.ts";
import { dialMember } from "../../../src/replica/feed/net/dial-member.ts";
import { feedSocketOf } from "../../../src/replica/feed/net/feed-socket.ts";
import { FEED_VERSION, type Notice } from "../../../src/replica/feed/protocol.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { eventually } from "../../support/eventually.ts";
import { asLocalAdministrator, clientAt, edgeOf, post, secretFile, started } from "./stage.ts";

it.each([
  ["another secret", "a".repeat(32), "b".repeat(32), "give this edge the members' --cluster-secret-file"],
  ["no secret", "a".repeat(32), null, "give it the members' --cluster-secret-file"],
  ["a secret that the member lacks", null, "a".repeat(32), "start the members with the same"],
])("an edge with %s does not start", async (_what, ofMember, ofEdge, remedy) => {
  const member = await started({ clusterSecretFile: ofMember && secretFile(ofMember) });
  await expect(edgeOf([member], { clusterSecretFile: ofEdge && secretFile(ofEdge) })).rejects.toMatchObject({
    code: "edge_refused",
    message: expect.stringContaining(remedy),
  });
});

it("adding the first user disconnects the edges of a cluster that has no secret", async () => {
  const member = await started();
  const edge = await edgeOf([member]);
  const headers = { ...asLocalAdministrator(member), "content-type": "application/json" };
  await fetch(`${member.url}/access/users`, { method: "POST", headers, body: '{"name":"ann"}' });
  await eventually(() =>
    expect(edge.lines.map(({ reason }) => reason)).toContainEqual(expect.stringContaining("openssl rand")),
  );
  await eventually(async () => expect((await fetch(`${edge.url}/readyz`)).status).toBe(503));
  await expect(edgeOf([member])).rejects.toMatchObject({ code: "edge_refused" });
});

it("an edge cannot attach to another edge", async () => {
  const edge = await edgeOf([await started()]);
  await expect(edgeOf([edge])).rejects.toThrow("name members in --edge-of");
});

it("an edge waits for a member that has not started yet, and reports that in /readyz", async () => {
  const [httpPort, memberPort] = [await freePort(), await freePort()];
  const starting = edgeOf([{ url: `http://127.0.0.1:${memberPort}` }], { httpPort });
  await eventually(async () => {
    const answer = await fetch(`http://127.0.0.1:${httpPort}/readyz`);
    expect([answer.status, await answer.text()]).toEqual([503, expect.stringContaining("start the member")]);
  });
  await started({ httpPort: memberPort });
  expect((await post(await starting, "a", "1")).status).toBe(201);
});

it("an edge that has lost its member acknowledges nothing until it has one again", async () => {
  const member = await started({ httpPort: await freePort() });
  const edge = await edgeOf([member]);
  const client = await clientAt(edge);
  const packets: string[] = [];
  client.on("packetreceive", ({ cmd }) => packets.push(cmd));
  await member.stop();
  client.publish("a", "1", { qos: 1 });

  await eventually(() => expect(packets).toEqual(["disconnect"]));
  const answer = await fetch(`${edge.url}/readyz`);
  expect([answer.status, await answer.text()]).toEqual([503, expect.stringContaining("has no member")]);
  expect((await post(edge, "a", "2")).status).toBe(503);

  await started({ httpPort: member.httpPort, dataDir: member.dataDir });
  await eventually(async () => expect((await fetch(`${edge.url}/readyz`)).status).toBe(200));
  expect((await post(edge, "a", "3")).status).toBe(201);
});

it("an edge stops when its member restarts with different data", async () => {
  const member = await started({ httpPort: await freePort() });
  const edge = await edgeOf([member]);
  await member.stop();
  await started({ httpPort: member.httpPort });
  expect(await edge.node.failed).toMatchObject({ code: "history_differs" });
});

it.each([
  ["edge_too_old", { behaviour: NEWEST_CLUSTER_VERSION - 1 }, "upgrade it to the members' release"],
  ["member_too_old", { feedVersion: FEED_VERSION + 1 }, "upgrade the members first"],
])("a member refuses an edge of an incompatible release with %s", async (code, release, remedy) => {
  const member = await started();
  const notices: Notice[] = [];
  const nothing = (): void => undefined;
  const link = new Link({
    socket: feedSocketOf(await dialMember(member.url, "feed", null)),
    ...{ clock: systemClock, limits: feedLimits(defaultConfig()), silenceBeats: 100 },
    ...{ onNotice: (notice: Notice) => void notices.push(notice), onFrame: nothing, onBeat: nothing },
    onClose: nothing,
  });
  onTestFinished(() => link.close("the test ends"));
  link.tell({
    ...{ kind: "hello", name: "edge-other", streamTag: "", index: 0, term: 0, sentMs: 0 },
    ...{ feedVersion: FEED_VERSION, behaviour: NEWEST_CLUSTER_VERSION, ...release },
    facts: { version: "0.0.1", mqtt: "", http: "", clients: 0 },
  });
  await eventually(() => expect(link.isOpen).toBe(false));
  expect(notices).toEqual([{ kind: "refusal", code, text: expect.stringContaining(remedy) }]);
});
