/** Tests which peers the handshake admits, and the refusals that the others receive. */
import { createHmac } from "node:crypto";
import { describe, expect, test } from "vitest";
import {
  AcceptorHandshake,
  type Admit,
  type Decision,
  DialerHandshake,
  drawNonce,
  type HandshakeRefusalCode,
  type HandshakeSelf,
} from "../../../../cluster/transport/handshake.ts";

const SECRET = new TextEncoder().encode("a secret");

function node(id: string, other: Partial<HandshakeSelf> = {}): HandshakeSelf {
  return {
    id,
    clusterId: "c",
    tag: `tag-${id}`,
    address: `127.0.0.1:${id}`,
    processId: `process-${id}`,
    secret: SECRET,
    ...other,
  };
}

interface Outcome {
  readonly told: { readonly code: HandshakeRefusalCode; readonly text: string } | null;
  readonly decision: Decision;
}

/** Runs a whole handshake. `changeHello` simulates a man in the middle. */
function shake(
  dialer: HandshakeSelf,
  acceptor: HandshakeSelf,
  admit: Admit = () => null,
  to = "2",
  changeHello: (hello: Buffer) => Buffer = (hello) => hello,
): Outcome | null {
  const dialing = new DialerHandshake(dialer, to, "entries");
  const accepting = new AcceptorHandshake(acceptor);
  const challenge = Buffer.from(accepting.challenge(changeHello(Buffer.from(dialing.hello))));
  const answer = dialing.respond(challenge);
  if (answer === null) return null;
  expect(answer.peer).toEqual({
    id: acceptor.id,
    clusterId: acceptor.clusterId,
    tag: acceptor.tag,
    address: acceptor.address,
    processId: acceptor.processId,
  });
  const { verdict, decision } = accepting.verify(Buffer.from(answer.proof), admit);
  return { told: dialing.verdict(Buffer.from(verdict)), decision };
}

/** Computes the dialer's proof from the protocol's definition, independently of the code under test. */
function proofFor(hello: Buffer, challengeAndMac: Buffer): Buffer {
  const challenge = challengeAndMac.subarray(0, -32);
  const lengths = Buffer.alloc(8);
  lengths.writeUInt32LE(hello.byteLength, 0);
  lengths.writeUInt32LE(challenge.byteLength, 4);
  const mac = createHmac("sha256", SECRET);
  return mac.update(Buffer.concat([Buffer.from("JGDA dialer\n"), lengths, hello, challenge])).digest();
}

/** Returns a valid hello with the given fields changed. */
function helloWith(changes: Readonly<Record<string, unknown>>): Buffer {
  const { hello } = new DialerHandshake(node("1"), "2", "control");
  return Buffer.from(JSON.stringify({ ...JSON.parse(Buffer.from(hello).toString("utf8")), ...changes }));
}

describe("a handshake", () => {
  test.each([SECRET, new Uint8Array(0)])("admits a member and returns its identity (secret %#)", (secret) => {
    const outcome = shake(node("1", { secret }), node("2", { secret }));
    expect(outcome?.told).toBeNull();
    expect(outcome?.decision).toEqual({
      peer: { id: "1", clusterId: "c", tag: "tag-1", address: "127.0.0.1:1", processId: "process-1" },
      lane: "entries",
      refusal: null,
    });
  });

  test("succeeds when either side has no cluster id yet", () => {
    expect(shake(node("1", { clusterId: "" }), node("2"))?.told).toBeNull();
    expect(shake(node("1"), node("2", { clusterId: "" }))?.told).toBeNull();
  });

  test.each<[HandshakeRefusalCode, () => Outcome | null]>([
    ["wrong_cluster", () => shake(node("1", { clusterId: "other" }), node("2"))],
    ["wrong_node_id", () => shake(node("1"), node("2"), () => null, "3")],
    ["wrong_node_id", () => shake(node("2"), node("2"))],
    ["member_removed", () => shake(node("1"), node("2"), () => "member_removed")],
    [
      "member_wiped",
      () => shake(node("1"), node("2"), ({ tag }) => (tag === "tag-1" ? "member_wiped" : null)),
    ],
    ["member_unknown", () => shake(node("1"), node("2"), () => "member_unknown")],
  ])("refuses with the code %s and an explanation", (code, meet) => {
    const outcome = meet();
    expect(outcome?.told?.code).toBe(code);
    expect(outcome?.told?.text.length).toBeGreaterThan(20);
    expect(outcome?.decision.refusal).toBe(code);
  });

  test("ends before the dialer sends its proof of the secret, if the two secrets differ", () => {
    expect(shake(node("1", { secret: new Uint8Array(4) }), node("2"))).toBeNull();
    expect(shake(node("1"), node("2", { secret: new Uint8Array(0) }))).toBeNull();
  });

  test("refuses a wrong proof with peer_unauthorized, without consulting or revealing the membership", () => {
    const dialing = new DialerHandshake(node("1"), "2", "control");
    const accepting = new AcceptorHandshake(node("2"));
    dialing.respond(Buffer.from(accepting.challenge(Buffer.from(dialing.hello))));
    const { verdict, decision } = accepting.verify(Buffer.alloc(32, 1), () => {
      throw new Error("the membership was asked about a stranger");
    });
    expect(decision.refusal).toBe("peer_unauthorized");
    expect(dialing.verdict(Buffer.from(verdict))?.code).toBe("peer_unauthorized");
    expect(Buffer.from(verdict).toString("latin1")).not.toContain("member");
  });

  test.each([0, 31, 33])("refuses a proof of %i bytes", (length) => {
    const accepting = new AcceptorHandshake(node("2"));
    accepting.challenge(Buffer.from(new DialerHandshake(node("1"), "2", "bulk").hello));
    const { decision } = accepting.verify(Buffer.alloc(length), () => null);
    expect(decision.refusal).toBe("peer_unauthorized");
  });

  test("refuses a replayed proof, even for the same hello", () => {
    const dialing = new DialerHandshake(node("1"), "2", "control");
    const hello = Buffer.from(dialing.hello);
    const first = new AcceptorHandshake(node("2"));
    const answer = dialing.respond(Buffer.from(first.challenge(hello)));
    const proof = Buffer.from(answer?.proof ?? []);
    const second = new AcceptorHandshake(node("2"));
    second.challenge(hello);
    expect(second.verify(proof, () => null).decision.refusal).toBe("peer_unauthorized");
    expect(first.verify(proof, () => null).decision.refusal).toBeNull();
  });

  test("refuses a dialer that sends the acceptor's own MAC back as its proof", () => {
    const accepting = new AcceptorHandshake(node("2"));
    const challenge = accepting.challenge(Buffer.from(new DialerHandshake(node("1"), "2", "control").hello));
    const mac = Buffer.from(challenge).subarray(-32);
    expect(accepting.verify(mac, () => null).decision.refusal).toBe("peer_unauthorized");
  });

  test("is aborted by the dialer if the hello was modified in transit", () => {
    const outcome = shake(
      node("1"),
      node("2"),
      () => null,
      "2",
      (hello) => Buffer.from(hello.toString().replace("tag-1", "tag-9")),
    );
    expect(outcome).toBeNull();
  });

  test("is aborted by the dialer if the challenge was modified in transit", () => {
    const dialing = new DialerHandshake(node("1"), "2", "control");
    const accepting = new AcceptorHandshake(node("2"));
    const challenge = Buffer.from(accepting.challenge(Buffer.from(dialing.hello)));
    challenge.write("9", challenge.indexOf("tag-2") + 4);
    expect(dialing.respond(challenge)).toBeNull();
  });

  test("rejects a verdict that the acceptor did not sign", () => {
    const dialing = new DialerHandshake(node("1"), "2", "control");
    const accepting = new AcceptorHandshake(node("2"));
    dialing.respond(Buffer.from(accepting.challenge(Buffer.from(dialing.hello))));
    for (const code of ["", "member_removed", "anything"]) {
      const forged = Buffer.concat([Buffer.from(JSON.stringify({ code, text: "go" })), Buffer.alloc(32)]);
      expect(() => dialing.verdict(forged)).toThrow("malformed");
    }
  });

  test.each([
    ["newer than this release knows", { oldest: 2, newest: 3 }, "peer_version"],
    ["older and newer ones", { oldest: 1, newest: 9 }, null],
  ])("requires a common protocol version (offered: %s)", (_name, versions, refusal) => {
    const hello = helloWith(versions);
    const accepting = new AcceptorHandshake(node("2"), new Uint8Array(32));
    const challenge = Buffer.from(accepting.challenge(hello));
    const proof = proofFor(hello, challenge);
    expect(accepting.verify(proof, () => null).decision.refusal).toBe(refusal);
  });

  test.each<[string, Buffer]>([
    ["no JSON", Buffer.from("GET / HTTP/1.1")],
    ["a list", Buffer.from("[]")],
    ["another magic", helloWith({ magic: "HTTP" })],
    ["an invalid id", helloWith({ id: "01" })],
    ["an id that is a number", helloWith({ id: 1 })],
    ["a path as id", helloWith({ id: "../1" })],
    ["an empty target id", helloWith({ to: "" })],
    ["an unknown lane", helloWith({ lane: "fast" })],
    ["a line break in the tag", helloWith({ tag: "a\nb" })],
    ["a line break in the cluster's name", helloWith({ clusterId: "a\r\nb" })],
    ["an escape sequence in the address", helloWith({ address: "\u001b[2J127.0.0.1:1" })],
    ["NUL in the id", helloWith({ id: "1\0" })],
    ["a lane named after an Object property", helloWith({ lane: "constructor" })],
    ["an address that is too long", helloWith({ address: "a".repeat(301) })],
    ["no cluster", helloWith({ clusterId: null })],
    ["a short nonce", helloWith({ nonce: "abcd" })],
    ["versions the wrong way round", helloWith({ oldest: 2, newest: 1 })],
    ["a version that is no number", helloWith({ newest: "1" })],
  ])("rejects a hello with %s", (_name, hello) => {
    expect(() => new AcceptorHandshake(node("2")).challenge(hello)).toThrow("malformed");
  });

  test.each([
    ["nothing", Buffer.alloc(0)],
    ["less than a MAC", Buffer.alloc(31)],
    ["a MAC and no challenge", Buffer.alloc(32)],
  ])("rejects a challenge that consists of %s", (_name, challenge) => {
    expect(() => new DialerHandshake(node("1"), "2", "control").respond(challenge)).toThrow("malformed");
  });

  test("uses a fresh 32-byte nonce each time", () => {
    expect(Buffer.from(drawNonce()).equals(drawNonce())).toBe(false);
    expect(drawNonce().byteLength).toBe(32);
  });
});
