/** Tests the format of the command that renews a connection's token, which every later build must read. */
import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { loginOf } from "../access/changes.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { readGolden } from "./read-golden.ts";

const identity = loginOf("ana", {
  by: "token",
  issuer: "shop",
  token: { jti: "digest", iat: 1_790_000_000 },
});
const RENEWAL: Command = { kind: "reauthenticate", session: 7, epoch: 2, identity };

it("a renewal is read, and written in format 12", () => {
  const bytes = readGolden("renewal-v12.txt").get("renewal")!;
  expect(bytes[0]).toBe(12);
  expect(decodeEnvelope(bytes)).toEqual(envelopeOf(RENEWAL));
  expect(Buffer.from(encodeEnvelope(envelopeOf(RENEWAL)))).toEqual(bytes);
});
