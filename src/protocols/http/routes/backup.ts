/**
 * POST /backup streams a backup of the cluster's data.
 *
 * It uses POST rather than GET to keep other sites from obtaining a backup. Browsers always send `Origin`
 * with a POST, so the server can tell the dashboard from other pages. Also, following a link or refreshing a
 * cache never sends a POST.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { FastifyReply } from "fastify";
import * as z from "zod";
import { asError } from "../../../../common/errors.ts";
import { JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { BACKUP_CAUSE_LENGTH_MAX } from "../../../services/backup/backup-file.ts";
import { type HttpContext, isExposed, isFromOwnPage, isFromPage } from "../context.ts";
import { binary, countSchema, type Route, route } from "./route.ts";

const TYPE = "application/octet-stream";
const HEADERS = { "Content-Type": TYPE, "Cache-Control": "no-store", "X-Accel-Buffering": "no" };
const NO_PAGES =
  "a web page may not take a backup, whatever --cors-origins says: log in to the node's own dashboard, or use jangada backup";
const NO_UNAUTHENTICATED =
  "this node is open but has access rules or has issued a ticket, so its backup holds the key that signs cookies and tickets: take it on the node's machine, or add a user first";
const NO_SECRETS =
  "this node is open and listens beyond loopback, and its backup holds the secrets of webhooks: take it on the node's machine, or add a user first";

export const backupRoute: Route = route({
  operationId: "backup",
  method: "POST",
  path: "/backup",
  tag: "cluster",
  summary:
    "Streams a backup of all replicated state for `jangada restore`; web pages of other origins are rejected",
  requires: "admin",
  isLenient: true,
  response: {
    status: 200,
    description:
      "The backup, which includes every write acknowledged before the request. If it fails partway, the connection is aborted.",
    body: { [TYPE]: binary },
  },
  errors: ["disk_full", "forbidden", "no_leader", "not_ready", "overloaded"],
  async handle({ request, reply }, context) {
    const { backups, guard } = context;
    // A page needs an administrator's credentials even on an open node. With DNS rebinding, another site's
    // page can appear to have the node's origin, but it never has the login cookie.
    if (isFromPage(request) && (!isFromOwnPage(request) || guard.isOpenTo(request)))
      throw new JangadaError("forbidden", NO_PAGES);
    if (backups.running >= limits.backupsMax)
      throw new JangadaError(
        "overloaded",
        `this node is sending ${backups.running} backups: wait, or ask another`,
      );
    backups.running += 1;
    try {
      await sendBackup(context, request, reply);
    } finally {
      backups.running -= 1;
    }
  },
});

export const confirmBackupRoute: Route = route({
  operationId: "confirmBackup",
  method: "POST",
  path: "/backup/confirm",
  tag: "cluster",
  summary: "Records that a backup has just been stored and verified, for the overview and the metrics",
  requires: "admin",
  response: { status: 204, description: "The current time is now the time of the last good backup." },
  errors: ["no_leader"],
  async handle(_input, { monitoring }) {
    await monitoring.overview.confirmBackup();
  },
});

export const backupEstimateRoute: Route = route({
  operationId: "estimateBackup",
  method: "GET",
  path: "/backup/estimate",
  tag: "cluster",
  summary: "Estimates the size of a backup, so that a client can make room for it first",
  requires: "admin",
  response: {
    status: 200,
    description: "What a backup would be like if it began now.",
    body: z
      .object({
        bytes: countSchema.describe("The approximate size of the backup."),
        eventId: z.string().describe("The newest event id that it would have."),
        streamTag: z.string().describe("The tag that would identify its cluster."),
        directoryTag: z.string().describe("The tag that would identify the member's data directory."),
        disks: z
          .array(z.object({ freeBytes: countSchema, totalBytes: countSchema }))
          .describe("The disks of the members that are up. Both sizes are 0 if they are unknown."),
      })
      .meta({ id: "BackupEstimate" }),
  },
  errors: ["no_leader", "not_ready"],
  async handle(_input, { broker, ofMember }) {
    return { ...(await ofMember().backups.estimate()), eventId: broker.eventId(broker.head) };
  },
});

export const backupFailureRoute: Route = route({
  operationId: "reportBackupFailure",
  method: "POST",
  path: "/backup/failure",
  tag: "cluster",
  summary: "Records that a backup has just failed, which is a problem in the overview until one succeeds",
  requires: "admin",
  body: z
    .strictObject({ cause: z.string().max(BACKUP_CAUSE_LENGTH_MAX).describe("Why the backup failed.") })
    .meta({ id: "BackupFailure" }),
  response: { status: 204, description: "The overview now lists the problem `backup_failed`." },
  errors: ["no_leader"],
  async handle({ body }, { ofMember }) {
    await ofMember().backups.recordFailure(body.cause);
  },
});

/**
 * Streams a backup to the client. This node has already caught up with the leader while authorizing the
 * request, so the backup includes every write that was acknowledged before it.
 */
async function sendBackup(
  context: HttpContext,
  request: IncomingMessage,
  reply: FastifyReply,
): Promise<void> {
  const { broker, guard, logger } = context;
  const isUnauthenticated = guard.isOpenTo(request) && !(await guard.hasLocalSecret(request));
  try {
    await context.ofMember().backups.send(broker.eventId(broker.head), async (bytes) => {
      if (!reply.sent) {
        // An unauthenticated client must not get a backup that contains secrets, such as the key that signs
        // login cookies. Check this just before the first chunk, when the backup's contents can no longer
        // change. An earlier check could miss a key that was created in between, when the cluster's first
        // user was added.
        if (isUnauthenticated && broker.state.access.key !== "")
          throw new JangadaError("login_required", NO_UNAUTHENTICATED);
        if (isUnauthenticated && hasExposedSecrets(context, request))
          throw new JangadaError("login_required", NO_SECRETS);
        reply.hijack().raw.writeHead(200, { ...HEADERS, "Content-Disposition": dispositionOf(context) });
      }
      await send(context, reply.raw, bytes);
    });
    reply.raw.end();
  } catch (error) {
    if (reply.sent) {
      logger.warn({ reason: asError(error).message }, "a backup was interrupted before it was complete");
      reply.raw.destroy();
    }
    throw error;
  }
}

/** Returns the `Content-Disposition` header that makes a browser save the backup under today's UTC date. */
function dispositionOf({ clock }: HttpContext): string {
  return `attachment; filename="jangada-${new Date(clock.nowMs()).toISOString().slice(0, 10)}.backup"`;
}

/**
 * Returns whether a backup could leak webhook or bridge credentials to another machine. That is the case if a
 * webhook or bridge exists, and other machines can reach the port on which the request arrived. The client
 * must then prove that it is an administrator on the node's own machine, even if authentication is disabled.
 */
function hasExposedSecrets(context: HttpContext, request: IncomingMessage): boolean {
  return (
    isExposed(context, request) &&
    [...context.consumers.all()].some(({ settings }) => settings.destination !== "")
  );
}

/**
 * Writes a chunk of the backup, and resolves when the operating system has accepted it. Rejects if the client
 * disconnects or stops reading.
 */
function send({ clock }: HttpContext, response: ServerResponse, bytes: Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    const end = (failure?: string): void => {
      cancel();
      response.off("close", left);
      if (failure === undefined) resolve();
      else reject(new JangadaError("outcome_unknown", failure));
    };
    const left = (): void => end("the connection was closed");
    const cancel = clock.after(limits.backupStallMs, () => end("the client has stopped reading"));
    response.once("close", left);
    response.write(bytes, (error) => (error ? left() : end()));
  });
}
