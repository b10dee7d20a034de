/** The routes that export, apply and import all access rules at once, and the list of the /access routes. */

import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.ts";
import type { AccessChange } from "../../../base/access/model.ts";
import { documentEntriesMax, limits } from "../../../base/limits/limits.ts";
import { givenMemory } from "../../../base/runtime/given-memory.ts";
import { removesAny } from "../../../base/texts/removals.ts";
import { removedWithUsers } from "../../../services/retention/removals.ts";
import { denyTargetOf } from "../../../services/security/mosquitto-acl-deny.ts";
import { importOfMosquitto } from "../../../services/security/mosquitto-files.ts";
import { assertApplicable, describeAccessChange } from "../access/changes.ts";
import { closedFlag, commitAccessChanges, READ_ERRORS, warningList } from "../administration/commit.ts";
import { documentOf, documentSchema } from "../administration/document.ts";
import { planOf } from "../administration/document-changes.ts";
import { assertNoCollision } from "../administration/issuer-changes.ts";
import { assertNoLockout, forceFlag, lockoutBy } from "../administration/lockout.ts";
import { assertRulesCanMatch, warningsOf } from "../administration/rule-checks.ts";
import { endSessionsOfRemoved } from "../administration/user-removal.ts";
import { entryLimit } from "../request/json-body.ts";
import { flag } from "../request/query.ts";
import { grantRoutes } from "./grants.ts";
import { issuerRoutes } from "./issuers.ts";
import { previewRelease, removalsSchema } from "./removals.ts";
import { countSchema, type Route, route, WRITE_ERRORS } from "./route.ts";
import { limitRoutes } from "./user-limits.ts";

const differenceSchema = z
  .object({
    line: countSchema,
    detail: z.string(),
    offers: z.array(
      z.object({ effect: z.string(), to: z.string(), rights: z.array(z.string()), filter: z.string() }),
    ),
  })
  .meta({ id: "ImportDifference" });

const documentRoutes: readonly Route[] = [
  route({
    operationId: "exportAccess",
    method: "GET",
    path: "/access",
    atOnce: 1,
    tag: "access",
    summary: "Exports all users, grants, deny rules, limits and token issuers",
    requires: "admin",
    query: { withHashes: flag.describe("Includes the password hashes, to move the users to a new cluster.") },
    response: {
      status: 200,
      description: "The access rules, sorted. They never include HMAC secrets.",
      body: documentSchema,
    },
    errors: READ_ERRORS,
    handle: ({ query }, { broker }) => documentOf(broker.state.access, query.withHashes),
  }),

  route({
    operationId: "applyAccess",
    method: "PUT",
    path: "/access",
    atOnce: 1,
    tag: "access",
    summary: "Atomically replaces the access rules with those in a document, but keeps passwords and blocks",
    requires: "admin",
    query: {
      dryRun: flag.describe("Lists the changes without applying them."),
      withHashes: flag.describe(
        "Adds the users that the cluster lacks with the password hashes in the document.",
      ),
      force: forceFlag,
    },
    body: documentSchema,
    bodyEntries: () =>
      entryLimit(
        documentEntriesMax(givenMemory()),
        "the most that this node's heap holds; --max-old-space-size raises the limit",
      ),
    bodyBytesMax: limits.accessDocumentBytesMax,
    response: {
      status: 200,
      description: "A human-readable list of the changes.",
      body: z
        .object({
          changes: z.array(z.string()),
          closed: closedFlag,
          warnings: warningList,
          removes: removalsSchema
            .optional()
            .describe(
              "The messages that would go with the removed users. Present only in a dry run that finds some.",
            ),
        })
        .meta({ id: "AccessChanges" }),
    },
    errors: ["last_administrator", ...WRITE_ERRORS],
    async handle({ query: { dryRun, withHashes, force }, body, request }, context) {
      await systemScheduler.nextTurn();
      const { state } = context.broker;
      const { changes, warnings: ofPlan } = planOf(state.access, body, withHashes);
      if (dryRun) assertApplicable(changes);
      assertRulesCanMatch(state.access, changes);
      assertNoCollision(state.access, changes);
      const lockout = dryRun ? await lockoutBy(context, request, changes) : undefined;
      await assertNoLockout(context, request, changes, force || dryRun);
      const committed = dryRun ? [] : changes;
      const { closed } = await commitAccessChanges(context, request, committed);
      await endSessionsOfRemoved(context, committed);
      const warnings = warningsOf(state.access, changes, [...(lockout ? [lockout] : []), ...ofPlan]);
      const response = { changes: changes.map(describeAccessChange), closed, ...warnings };
      if (!dryRun) return response;
      const users = new Set(changes.flatMap((change) => (change.op === "remove-user" ? [change.name] : [])));
      const removes = await removedWithUsers(
        context.broker,
        (release) => previewRelease(context, release),
        users,
      );
      return removesAny(removes) ? { ...response, removes } : response;
    },
  }),

  route({
    operationId: "importAccess",
    method: "POST",
    path: "/access/import",
    atOnce: 1,
    tag: "access",
    summary: "Atomically imports users, grants and deny rules from mosquitto's password and ACL files",
    requires: "admin",
    query: { dryRun: flag.describe("Reports what would be imported, without changing anything.") },
    body: z
      .strictObject({
        passwords: z.string().optional().describe("The text of a mosquitto password file."),
        acl: z.string().optional().describe("The text of a mosquitto ACL file."),
        anonymous: z.boolean().default(false).describe("The value of mosquitto's `allow_anonymous` option."),
        dryRun: z
          .boolean()
          .default(false)
          .describe("Reports the counts and differences, without changing anything."),
      })
      .meta({ id: "AccessImport" }),
    bodyBytesMax: limits.accessDocumentBytesMax,
    response: {
      status: 200,
      description:
        "The numbers of imported users and rules, and the ACL lines that behave differently than in mosquitto.",
      body: z
        .object({
          users: countSchema,
          grants: countSchema,
          denyRules: countSchema,
          closed: closedFlag,
          differenceCount: countSchema.optional(),
          differences: z.array(differenceSchema).optional(),
        })
        .meta({ id: "ImportedAccess" }),
    },
    errors: WRITE_ERRORS,
    async handle({ query, body: { dryRun, ...files }, request }, context) {
      const { broker } = context;
      const isDryRun = query.dryRun || dryRun;
      await systemScheduler.nextTurn();
      const [grant] = broker.state.access.grants();
      const [issuer] = broker.state.access.issuers();
      const { changes, differences, differenceCount } = importOfMosquitto(files, {
        hasGrants: (grant ?? issuer) !== undefined,
        users: Array.from(broker.state.access.users(), ({ name }) => name),
        deny: denyTargetOf(broker.state.access),
        entriesMax: documentEntriesMax(givenMemory(), context.spareHeapBytes?.()),
      });
      const countOf = (wanted: AccessChange["op"]): number =>
        changes.filter(({ op }) => op === wanted).length;
      return {
        users: countOf("set-user"),
        grants: countOf("grant"),
        denyRules: countOf("deny"),
        ...(differenceCount === 0 ? {} : { differences, differenceCount }),
        ...(await commitAccessChanges(context, request, isDryRun ? [] : changes)),
      };
    },
  }),
];

export const accessRoutes: readonly Route[] = [
  ...documentRoutes,
  ...grantRoutes,
  ...limitRoutes,
  ...issuerRoutes,
];
