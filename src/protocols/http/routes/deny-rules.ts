/** The /access/deny routes, which list, add and remove deny rules. */
import * as z from "zod";
import type { AccessChange } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import { commitAccessChanges, READ_ERRORS, warningList } from "../administration/commit.ts";
import { denyPermission, denyRow, grantFilter, grantRows, subject } from "../administration/document.ts";
import { assertRulesCanMatch, warningsOf } from "../administration/rule-checks.ts";
import { listOfRules, permissionList } from "./grants.ts";
import { NO_CONTENT, type Route, route, WRITE_ERRORS } from "./route.ts";

const ruleList = z.array(denyRow);

export const denyRuleRoutes: readonly Route[] = [
  route({
    operationId: "listDenyRules",
    method: "GET",
    path: "/access/deny",
    atOnce: 1,
    tag: "access",
    summary: "Lists deny rules",
    requires: "admin",
    query: { to: subject.optional() },
    response: {
      status: 200,
      description: "The deny rules, sorted.",
      body: z.object({ deny: ruleList }).meta({ id: "DenyRuleList" }),
    },
    errors: READ_ERRORS,
    handle({ query: { to } }, { broker }) {
      const { access } = broker.state;
      return { deny: grantRows(to === undefined ? access.denials() : access.denialsTo(to)) };
    },
  }),

  route({
    operationId: "addDenyRules",
    method: "POST",
    path: "/access/deny",
    tag: "access",
    summary: "Denies permissions (`rights`) on a topic filter, whatever the grants allow",
    requires: "admin",
    body: z
      .strictObject({ to: subject, rights: z.array(denyPermission).min(1), filter: grantFilter })
      .meta({ id: "NewDenyRules" }),
    response: {
      status: 201,
      description: "The deny rules, one for each permission, whether they are new or already existed.",
      body: z.object({ deny: ruleList, warnings: warningList }).meta({ id: "AddedDenyRules" }),
    },
    errors: WRITE_ERRORS,
    async handle({ body: { to, rights, filter }, request }, context) {
      const deny = [...new Set(rights)].map((right) => ({ to, right, filter }));
      const changes = deny.map((rule): AccessChange => ({ ...rule, op: "deny" }));
      assertRulesCanMatch(context.broker.state.access, changes);
      await commitAccessChanges(context, request, changes);
      return { deny, ...warningsOf(context.broker.state.access, changes) };
    },
  }),

  route({
    operationId: "removeDenyRules",
    method: "DELETE",
    path: "/access/deny",
    tag: "access",
    summary: "Removes deny rules, so that the grants apply again",
    requires: "admin",
    query: {
      to: subject.min(1),
      rights: permissionList.describe(
        "The permissions of the rules: `read`, `write` or `publisher`, or several with commas.",
      ),
      filter: z.string().min(1).describe("The filter, exactly as it is in the rule."),
    },
    response: NO_CONTENT,
    errors: ["deny_rule_not_found", ...WRITE_ERRORS],
    async handle({ query: { to, rights, filter }, request }, context) {
      const { access } = context.broker.state;
      const existing = grantRows(access.denialsTo(to));
      const removed = existing.filter((rule) => rule.filter === filter && rights.includes(rule.right));
      if (removed.length === 0)
        throw new JangadaError(
          "deny_rule_not_found",
          `${JSON.stringify(to)} has no deny rule with this permission and exactly this filter; it has: ${listOfRules(existing)}`,
        );
      await commitAccessChanges(
        context,
        request,
        removed.map((rule) => ({ ...rule, op: "undeny" })),
      );
    },
  }),
];
