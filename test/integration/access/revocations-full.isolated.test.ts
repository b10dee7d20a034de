/** Tests a full table of revocations, with the limit lowered to two. */
import { expect, test, vi } from "vitest";
import { started } from "../edges/stage.ts";
import { openShop, REVOKED, signed, verdict } from "./revocation-stage.ts";

vi.mock(import("../../../src/base/limits/limits.ts"), async (original) => {
  const real = await original();
  return { ...real, limits: Object.defineProperty({ ...real.limits }, "revocationsMax", { value: 2 }) };
});

test("when the table is full, a new revocation fails, and the existing ones stay and can be repeated", async () => {
  const node = await started();
  const admin = await openShop(node);
  const token = await signed("ana", { jti: "a" });
  for (const id of ["a", "b"]) await admin.revoke({ id, until: "1h" });
  const refused = await admin.attempt("POST /access/revocations", { issuer: "shop", id: "c" });
  expect(refused.json).toMatchObject({ status: 507, code: "revocations_full" });
  expect(await verdict(node, token)).toMatch(REVOKED);
  expect(await admin.revoke({ id: "a" })).toEqual({ issuer: "shop", id: "a" });
  await admin.call("DELETE /access/revocations?issuer=shop&id=b");
  await admin.revoke({ id: "c" });
});
