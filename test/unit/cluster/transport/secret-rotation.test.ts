/** Tests the peer handshake between nodes at different steps of a secret rotation. */
import { expect, it } from "vitest";
import {
  AcceptorHandshake,
  DialerHandshake,
  type HandshakeSelf,
} from "../../../../cluster/transport/handshake.ts";

const OLD = Buffer.from("the old secret");
const NEW = Buffer.from("the new secret");
const STEPS = [
  { secret: OLD },
  { secret: OLD, acceptedSecrets: [OLD, NEW] },
  { secret: NEW, acceptedSecrets: [NEW, OLD] },
  { secret: NEW, acceptedSecrets: [NEW] },
];

function node(id: string, step: (typeof STEPS)[number]): HandshakeSelf {
  return { id, clusterId: "c", tag: id, processId: id, address: `127.0.0.1:${id}`, ...step };
}

function outcome(dialer: HandshakeSelf, acceptor: HandshakeSelf): string {
  const dialing = new DialerHandshake(dialer, acceptor.id, "control");
  const accepting = new AcceptorHandshake(acceptor);
  const response = dialing.respond(Buffer.from(accepting.challenge(Buffer.from(dialing.hello))));
  if (response === null) return "dialer refuses";
  const { verdict } = accepting.verify(Buffer.from(response.proof), () => null);
  return dialing.verdict(Buffer.from(verdict))?.code ?? "ok";
}

it("during a rotation of the cluster secret, two peers connect only if they are at most one step apart", () => {
  expect(STEPS.map((from) => STEPS.map((to) => outcome(node("1", from), node("2", to))))).toEqual([
    ["ok", "ok", "dialer refuses", "dialer refuses"],
    ["ok", "ok", "ok", "peer_unauthorized"],
    ["peer_unauthorized", "ok", "ok", "ok"],
    ["dialer refuses", "dialer refuses", "ok", "ok"],
  ]);
});
