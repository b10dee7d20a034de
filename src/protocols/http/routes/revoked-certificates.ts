/** The /access/revoked-certificates routes, which revoke client certificates, and list and undo revocations. */

import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.ts";
import { TopN } from "../../../../common/top-n.ts";
import type { Warn } from "../../../../common/units.ts";
import type { CertificateId } from "../../../base/access/model.ts";
import {
  ANY_CA,
  keyOfTarget,
  type Revocation,
  targetOfCertificate,
} from "../../../base/access/revocations.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { authenticationLimits } from "../../../base/limits/limits.ts";
import {
  canonicalName,
  parseSerial,
  RANDOM_SERIAL_LENGTH,
} from "../../../services/security/certificate-ids.ts";
import { quoteIfNeeded } from "../access/changes.ts";
import { type HttpContext, submitAsAdmin } from "../context.ts";
import { keyOfCursor, nextCursor, pageOf, pageQuery } from "../request/query.ts";
import { type Json, NO_CONTENT, type Route, route, WRITE_ERRORS } from "./route.ts";

const PATH = "/access/revoked-certificates";
const BODY_BYTES_MAX = 1024 * 1024;
const SERIAL = "The certificate's serial number in hexadecimal.";
const ISSUER = "The name of the CA that issued the certificate, such as `O=Acme, CN=Device CA`.";
const OLD_DELAYS_REMEDY = "`jangada delayed ls` lists them, and `jangada delayed rm` cancels one";

const serialSchema = z.string().max(400).describe(`${SERIAL} It may have colons or spaces.`);
const issuerSchema = z.string().min(1).max(4_096).optional();

const revokedSchema = z
  .object({
    issuer: z.string().optional().describe(`${ISSUER} Absent if the revocation applies to every CA.`),
    serial: z.string().describe(SERIAL),
    revokedAt: z.int().describe("When it was revoked, in milliseconds since 1970."),
  })
  .meta({ id: "RevokedCertificate" });

function revokedJson({ issuer, key, revokedAtMs }: Revocation): Json<typeof revokedSchema> {
  return { ...(issuer !== ANY_CA && { issuer }), serial: key, revokedAt: revokedAtMs };
}

function certificateIdOf(issuer: string | undefined, serial: string): CertificateId {
  const name = issuer === undefined ? ANY_CA : canonicalName(issuer);
  if (issuer !== undefined && !name.includes("=") && name !== "(no name)")
    throw invalid(
      `${JSON.stringify(name)} is not a CA's name, such as "O=Acme, CN=Device CA"; \`jangada clients show\` and \`openssl x509 -noout -issuer\` print it`,
    );
  return { issuer: name, serial: parseSerial(serial) };
}

/** Throws if a revocation could also hit another CA's certificate. */
function assertUnique({ issuer, serial }: CertificateId): void {
  if (issuer === ANY_CA && serial.length < RANDOM_SERIAL_LENGTH)
    throw invalid(
      `a serial number as short as ${serial} is unique only within one CA; give the issuer too, on the command line as --issuer ca.pem`,
    );
}

function describe({ issuer, serial }: CertificateId): string {
  return `certificate ${serial} from ${issuer === ANY_CA ? "any CA" : quoteIfNeeded(issuer)}`;
}

/**
 * Counts the MQTT sessions that were opened with the certificates. Throws if a session has one of the serial numbers
 * under a CA whose name differs only in its order or case, because that revocation would only seem to work.
 */
async function countSessions({ broker }: HttpContext, named: readonly CertificateId[]): Promise<number> {
  const bySerial = new Map<string, string[]>();
  for (const { issuer, serial } of named) bySerial.set(serial, [...(bySerial.get(serial) ?? []), issuer]);
  const loosely = (name: string): string => name.toLowerCase().split(", ").sort().join();
  const isNamed = ({ issuer, serial }: CertificateId): boolean => {
    const issuers = bySerial.get(serial) ?? [];
    if (issuers.includes(issuer) || issuers.includes(ANY_CA)) return true;
    if (!issuers.some((other) => loosely(other) === loosely(issuer))) return false;
    throw invalid(
      `the CA of the certificate ${serial} is named ${JSON.stringify(issuer)}; give it in that form`,
    );
  };
  let count = 0;
  const { sessions } = broker.state;
  await systemScheduler.each(sessions.page(0, sessions.size), ({ identity }) => {
    if (identity.certificates?.some(isNamed)) count += 1;
  });
  return count;
}

/** Returns the certificates from the same CAs as `named` with which a user's MQTT sessions were last opened. */
async function usedBy(
  { broker }: HttpContext,
  user: string,
  named: readonly CertificateId[],
): Promise<CertificateId[]> {
  const issuers = new Set(named.map(({ issuer }) => issuer));
  const used: CertificateId[] = [];
  const { sessions } = broker.state;
  await systemScheduler.each(sessions.page(0, sessions.size), ({ identity }) => {
    const [own] = identity.certificates ?? [];
    if (own !== undefined && identity.user === user && issuers.has(own.issuer)) used.push(own);
  });
  return used;
}

function distinct(ids: readonly CertificateId[]): CertificateId[] {
  return [...new Map(ids.map((id) => [keyOfTarget(targetOfCertificate(id)), id])).values()];
}

/** Warns about what a revocation cannot end. */
async function warnOfLimits({ broker }: HttpContext, warn: Warn): Promise<void> {
  if (!broker.state.access.isClosed)
    warn("the cluster has no users yet, so it ignores certificates; `jangada user add admin` closes it");
  let unknown = 0;
  await systemScheduler.each(broker.state.delayedPublishers(), ({ by, certificates }) => {
    if (by === "certificate" && certificates === undefined) unknown += 1;
  });
  if (unknown > 0)
    warn(
      `delayed messages or schedules from before cluster version 12 do not record their certificate, and ${unknown} of them keep running; ${OLD_DELAYS_REMEDY}`,
    );
}

export const revokedCertificateRoutes: readonly Route[] = [
  route({
    operationId: "listRevokedCertificates",
    method: "GET",
    path: PATH,
    tag: "access",
    summary: "Lists the revoked client certificates",
    requires: "admin",
    query: pageQuery,
    response: {
      status: 200,
      description: "A page of revoked certificates, sorted by CA.",
      body: z
        .object({ certificates: z.array(revokedSchema), next: nextCursor })
        .meta({ id: "RevokedCertificatePage" }),
    },
    errors: ["no_leader"],
    async handle({ query: { cursor, limit } }, { broker }) {
      const after = keyOfCursor(cursor, (key) => key.includes("\n")) ?? "";
      const first = new TopN<{ key: string; revocation: Revocation }>(limit + 1, (one, other) =>
        one.key < other.key ? -1 : 1,
      );
      await systemScheduler.each(broker.state.access.revocations.all(), (revocation) => {
        if (revocation.by !== "serial") return;
        const key = keyOfTarget(revocation);
        if (key > after) first.offer({ key, revocation });
      });
      const { rows, next } = pageOf(first.sorted(), limit, ({ key }) => key);
      return { certificates: rows.map(({ revocation }) => revokedJson(revocation)), next };
    },
  }),

  route({
    operationId: "revokeCertificates",
    method: "POST",
    path: PATH,
    tag: "access",
    summary: "Revokes client certificates or intermediate CAs",
    requires: "admin",
    bodyBytesMax: BODY_BYTES_MAX,
    body: z
      .strictObject({
        certificates: z
          .array(
            z.strictObject({
              issuer: issuerSchema.describe(
                `${ISSUER} Without it, the serial number is revoked for every CA, and must have at least ${RANDOM_SERIAL_LENGTH} digits.`,
              ),
              serial: serialSchema,
            }),
          )
          .min(1)
          .max(authenticationLimits.certificatesPerRequestMax)
          .describe("The certificates to revoke. Those that are revoked already are skipped."),
        user: z
          .string()
          .optional()
          .describe("Also revokes the certificates from the same CAs that this user's MQTT sessions have."),
      })
      .meta({ id: "CertificatesToRevoke" }),
    response: {
      status: 201,
      description:
        "The revocations are in effect. They have ended the certificates' connections, tickets, wills and presences, and stopped their delayed messages.",
      body: z
        .object({
          added: z.int().describe("How many of the certificates were not revoked before."),
          sessions: z.int().describe("How many MQTT sessions, connected or not, were last opened with them."),
        })
        .meta({ id: "RevokedCertificateCounts" }),
    },
    errors: ["revocations_full", ...WRITE_ERRORS],
    async handle({ body, request, reply }, context) {
      const { audit, broker, guard, warnings } = context;
      const ids = body.certificates.map(({ issuer, serial }) => certificateIdOf(issuer, serial));
      if (body.user !== undefined) await guard.catchUp();
      const used = body.user === undefined ? [] : await usedBy(context, body.user, ids);
      const certificates = distinct([...ids, ...used]);
      audit.note(
        request,
        certificates.map((id) => `revoke ${describe(id)}`),
      );
      certificates.forEach(assertUnique);
      await guard.catchUp();
      const sessions = await countSessions(context, certificates);
      const { revocations } = broker.state.access;
      const added = certificates.filter(
        (id) => revocations.get(targetOfCertificate(id)) === undefined,
      ).length;
      await submitAsAdmin(context, request, { kind: "revoke-certificates", certificates });
      if (added > 0) await warnOfLimits(context, warnings.to(reply.raw));
      return { added, sessions };
    },
  }),

  route({
    operationId: "restoreCertificate",
    method: "DELETE",
    path: PATH,
    tag: "access",
    summary: "Undoes a revocation, so that its certificate and its schedules work again",
    requires: "admin",
    query: {
      issuer: issuerSchema.describe(
        `${ISSUER} It may be left out if only one CA's certificate with this serial number is revoked.`,
      ),
      serial: serialSchema,
    },
    response: NO_CONTENT,
    errors: ["revocation_not_found", ...WRITE_ERRORS],
    async handle({ query: { issuer, serial }, request }, context) {
      const named = certificateIdOf(issuer, serial);
      context.audit.note(request, [`restore ${describe(named)}`]);
      await context.guard.catchUp();
      for (const { by, issuer, key } of await revocationsOf(context, named))
        await submitAsAdmin(context, request, { kind: "restore-tokens", by, issuer, key });
    },
  }),
];

/** Returns the revocations that keep a certificate out. Throws if there are none, or if its CA is unclear. */
async function revocationsOf({ broker }: HttpContext, named: CertificateId): Promise<readonly Revocation[]> {
  const { revocations } = broker.state.access;
  const found = named.issuer === ANY_CA ? [] : [...revocations.ofCertificate(named)];
  if (named.issuer === ANY_CA)
    await systemScheduler.each(revocations.all(), (revocation) => {
      if (revocation.by === "serial" && revocation.key === named.serial) found.push(revocation);
    });
  if (found.length === 0)
    throw new JangadaError(
      "revocation_not_found",
      `the certificate ${named.serial} is not revoked; \`jangada certs revoked\` lists those that are`,
    );
  if (found.filter(({ issuer }) => issuer !== ANY_CA).length > 1)
    throw invalid(`several CAs have a revoked certificate ${named.serial}; give the issuer too`);
  return found;
}
