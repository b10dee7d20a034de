/** Tests requests whose caller and responder are connected to different processes. */
import { once } from "node:events";
import { connect } from "node:http2";
import { text } from "node:stream/consumers";
import { expect, it, onTestFinished } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { edgeOf, threeMembers } from "../edges/stage.ts";
import { read } from "../edges/watching.ts";
import { root } from "../tls/certificates.ts";
import { placeOf, startTlsNode } from "../tls/support.ts";
import { startWithWorkers } from "../workers/real-node.ts";
import { call, deviceAt, said, waitingAt } from "./stage.ts";

const BODIES = Array.from({ length: 40 }, (_, nth) => `request ${nth}`);

it("replies reach callers on other members and an edge, and survive a stop of the leader", async () => {
  const members = await threeMembers();
  await expect.poll(() => said(call(members[0]!, "", "timeout=1ms"))).toBe("424 no_reply");
  const { leaderId } = await read(members[0]!, "/cluster");
  const leader = members.find(({ node }) => node.nodeId === leaderId)!;
  const followers = members.filter((member) => member !== leader);
  const edge = await edgeOf(followers);
  const device = await deviceAt(followers[0]!, { clientId: "dev-7" });
  const keyed = { headers: { "idempotency-key": "once" } };
  const asked = [
    call(leader, "a", "client=dev-7", keyed),
    call(followers[1]!, "b", "client=dev-7"),
    call(edge, "c", "client=dev-7"),
    call(edge, "d", "reply=stat/7"),
  ].map(said);
  await expect.poll(() => device.got.length).toBe(asked.length);
  await leader.stop();
  for (const request of device.got) await device.answer(request, request.payload);
  expect(await Promise.all(asked)).toEqual(["504 outcome_unknown", "b", "c", "d"]);
  expect(await said(call(edge, "a", "", keyed))).toBe("a");
  expect(device.got).toHaveLength(asked.length);

  const places = [edge, ...followers];
  for (const place of places) (await deviceAt(place, {}, "$share/all/dev/7/reboot")).echo();
  expect(await Promise.all(BODIES.map((body, nth) => said(call(places[nth % 3]!, body))))).toEqual(BODIES);
});

it("replies reach callers on other worker processes, and the metric of waiting requests sums all the workers", async () => {
  const node = await autoClose(startWithWorkers(2));
  const device = await deviceAt({ mqttPort: node.mqtt.port }, { clientId: "dev-7" });
  const asked = BODIES.map((body) => said(call(node, body, "client=dev-7")));
  await waitingAt(node, BODIES.length);
  for (const _ of BODIES) {
    const request = await device.next();
    await device.answer(request, request.payload);
  }
  expect(await Promise.all(asked)).toEqual(BODIES);
});

it("concurrent requests share an HTTP/2 connection, and a cancelled one stops waiting", async () => {
  const secure = await autoClose(startTlsNode());
  const node = { url: `http://${secure.node.http}`, mqttPort: placeOf(secure.node.mqtt).port };
  const device = await deviceAt(node);
  const session = connect(`https://${secure.https}`, { ca: root.cert });
  onTestFinished(() => session.destroy());
  const head = { ":method": "POST", ":path": "/topics/dev%2F7%2Freboot/requests?timeout=240" };
  const [cancelled, ...streams] = BODIES.map((body) => session.request(head).end(body));
  const answered = once(streams[0]!, "response");
  await waitingAt(node, BODIES.length);
  cancelled?.destroy();
  await waitingAt(node, streams.length);
  await expect.poll(() => device.got.length).toBe(BODIES.length);
  for (const request of device.got.toReversed())
    await device.answer(request, request.payload, { properties: { userProperties: { a: "1", b: "2" } } });
  expect(await Promise.all(streams.map((stream) => text(stream)))).toEqual(BODIES.slice(1));
  expect((await answered)[0]).toMatchObject({ ":status": 200, "jangada-user-property": "a=1, b=2" });
});
