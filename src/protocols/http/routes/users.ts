/** The /access/users routes, which list, add, update and remove individual users. */
import * as z from "zod";
import { quoted } from "../../../../common/format.ts";
import { TopN } from "../../../../common/top-n.ts";
import { type AccessChange, ADMINS, type User } from "../../../base/access/model.ts";
import type { AccessRules } from "../../../base/access/rules.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { generatePassword } from "../../../services/security/passwords.ts";
import { describeAccessChange, sortedGroups } from "../access/changes.ts";
import { closedFlag, commitAccessChanges, warningList } from "../administration/commit.ts";
import { blockedFlag, groupList } from "../administration/document.ts";
import { stopWorkOf } from "../administration/leaked-password.ts";
import {
  assertNoLockout,
  forceFlag,
  HOW_TO_ADD_ADMINISTRATOR,
  leavesAdministrator,
} from "../administration/lockout.ts";
import { endSessionsOfRemoved, freedNameWarnings, removalOf } from "../administration/user-removal.ts";
import type { HttpContext } from "../context.ts";
import { pageQuery } from "../request/query.ts";
import { addDataWarnings } from "../request/warnings.ts";
import { type Json, NO_CONTENT, type Route, route, WRITE_ERRORS } from "./route.ts";

/** The name that makes a cluster's first user an administrator. */
const ADMIN = "admin";

const chosenPassword = z.string().min(1, "must not be empty").nullish();
const generatedPassword = z
  .string()
  .optional()
  .describe("The password, if it was generated. It is never shown again.");
const userSchema = z
  .object({
    name: z.string(),
    hasPassword: z.boolean(),
    groups: groupList,
    blocked: z.boolean(),
  })
  .meta({ id: "User" });

function userJson({ name, password, groups, blocked }: User): Json<typeof userSchema> {
  return { name, hasPassword: password !== "", groups, blocked };
}

function userNamed({ broker }: HttpContext, name: string): User {
  const user = broker.state.access.user(name);
  if (user === undefined) throw new JangadaError("user_not_found");
  return user;
}

/**
 * Hashes the chosen password; `null` means no password. If `chosen` is undefined, generates a password and
 * returns it with its hash.
 */
async function hashOf(
  { gate }: HttpContext,
  chosen: string | null | undefined,
): Promise<{ readonly hash: string; readonly password?: string }> {
  if (chosen === undefined) return generatePassword();
  return { hash: chosen === null ? "" : await gate.authenticator.hash(Buffer.from(chosen)) };
}

/** Warns if a new user is no administrator, although whoever added it may expect that. */
function newUserWarnings(
  rules: AccessRules,
  { name, groups }: User,
  closed: boolean,
): { warnings?: string[] } {
  if (groups.includes(ADMINS)) return {};
  if (name === ADMIN)
    return {
      warnings: [
        `${ADMIN} is not an administrator, because authentication was already on; jangada user join ${ADMIN} ${ADMINS} makes it one`,
      ],
    };
  if (!closed || leavesAdministrator(rules, [])) return {};
  return {
    warnings: [`${name} is not an administrator, and the cluster has none; ${HOW_TO_ADD_ADMINISTRATOR}`],
  };
}

export const userRoutes: readonly Route[] = [
  route({
    operationId: "listUsers",
    method: "GET",
    path: "/access/users",
    tag: "access",
    summary: "Lists users by name",
    requires: "admin",
    query: {
      prefix: z.string().optional().describe("Lists only users whose names start with this prefix."),
      after: z.string().optional().describe("The `next` value from the previous page."),
      limit: pageQuery.limit,
    },
    response: {
      status: 200,
      description: "A page of users.",
      body: z.object({ users: z.array(userSchema), next: z.string().nullable() }).meta({ id: "UserPage" }),
    },
    errors: ["no_leader"],
    handle({ query: { prefix = "", after = "", limit } }, { broker }) {
      const first = new TopN<User>(limit + 1, (one, other) => (one.name < other.name ? -1 : 1));
      const isListed = ({ name }: User): boolean => name.startsWith(prefix) && name > after;
      for (const user of broker.state.access.users()) first.offer(user, isListed);
      const found = first.sorted();
      const page = found.slice(0, limit);
      return { users: page.map(userJson), next: found.length > limit ? (page.at(-1)?.name ?? null) : null };
    },
  }),

  route({
    operationId: "addUser",
    method: "POST",
    path: "/access/users",
    tag: "access",
    summary: "Adds a user; the first one turns on authentication, and joins @admins if it is named admin",
    requires: "admin",
    query: { force: forceFlag },
    body: z
      .strictObject({
        name: z.string(),
        password: chosenPassword.describe(
          "The password. If omitted, one is generated. Use null for a user who authenticates with tokens.",
        ),
        groups: groupList.optional(),
      })
      .meta({ id: "NewUser" }),
    response: {
      status: 201,
      description: "The new user.",
      body: z
        .object({
          name: z.string(),
          groups: z.array(z.string()),
          password: generatedPassword,
          closed: closedFlag,
          warnings: warningList,
        })
        .meta({ id: "AddedUser" }),
    },
    errors: ["user_exists", "last_administrator", ...WRITE_ERRORS],
    async handle({ query, body: { name, password: chosen, groups: asked = [] }, request }, context) {
      const { hash, password } = await hashOf(context, chosen);
      const { access } = context.broker.state;
      if (access.user(name)?.blocked)
        throw new JangadaError(
          "user_exists",
          `the name ${name} is blocked; to use it again, run jangada user unblock ${quoted(name)}, and then user passwd or user rm`,
        );
      if (access.user(name) !== undefined) throw new JangadaError("user_exists");
      const isFirst = !access.isClosed;
      const groups = sortedGroups(isFirst && name === ADMIN ? [...asked, ADMINS] : asked);
      const change = { op: "add-user", name, password: hash, groups, blocked: false } as const;
      // The state machine puts the first user into @admins, so set its groups again in the same command.
      const changes: AccessChange[] = isFirst ? [change, { op: "set-user", name, groups }] : [change];
      await assertNoLockout(context, request, changes, query.force);
      const { closed } = await commitAccessChanges(context, request, changes);
      context.audit.note(request, [describeAccessChange(change)]);
      return {
        name,
        groups,
        password,
        closed,
        ...newUserWarnings(context.broker.state.access, change, closed),
      };
    },
  }),

  route({
    operationId: "changeUser",
    method: "PATCH",
    path: "/access/users",
    tag: "access",
    summary: "Changes a user's password or groups, or blocks a user",
    requires: "admin",
    query: { name: z.string().min(1).describe("The user's name."), force: forceFlag },
    body: z
      .strictObject({
        password: chosenPassword.describe(
          "The new password. Use null for a user who authenticates only with a token or a certificate.",
        ),
        generatePassword: z
          .boolean()
          .optional()
          .describe("Generates a new password, which is shown only in this response."),
        leaked: z
          .boolean()
          .optional()
          .describe(
            "With a new password: also cancels the user's delayed messages and schedules. For an administrator, it pauses all webhooks and bridges. Sessions keep their messages.",
          ),
        groups: groupList
          .optional()
          .describe(
            "The complete list of the user's groups, each starting with `@`. Groups do not have to be created first.",
          ),
        blocked: blockedFlag
          .optional()
          .describe(
            "If true, closes the user's connections and rejects further authentication. This also works for users who exist only in tokens.",
          ),
      })
      .meta({ id: "UserChange" }),
    response: {
      status: 200,
      description: "The updated user.",
      body: userSchema
        .extend({ password: generatedPassword, closed: closedFlag, warnings: warningList })
        .meta({ id: "ChangedUser" }),
    },
    errors: ["user_not_found", "last_administrator", ...WRITE_ERRORS],
    async handle({ query: { name, force }, body, request, reply }, context) {
      const { password, generatePassword = false, leaked = false, groups, blocked } = body;
      if (leaked && !generatePassword && password === undefined) throw invalid("leaked needs a new password");
      if (leaked && userNamed(context, name).password === "")
        throw invalid(
          `${name} has no password; revoke a leaked token or certificate with jangada token revoke or jangada certs revoke`,
        );
      const before = context.broker.state.access.user(name);
      if (generatePassword && password !== undefined)
        throw invalid("give either password or generatePassword");
      const secret = generatePassword || password !== undefined ? await hashOf(context, password) : undefined;
      // Throw `user_not_found` for an unknown user, unless the request blocks that user. Users who log in
      // with a token may have no record, so blocking creates one.
      //
      // That exception applies only if authentication is already on (`isClosed`). Creating the first user
      // turns authentication on, which a mistyped name must not do.
      if (blocked !== true || !context.broker.state.access.isClosed) userNamed(context, name);
      const fields = {
        ...(secret === undefined ? {} : { password: secret.hash }),
        ...(groups === undefined ? {} : { groups: sortedGroups(groups) }),
        ...(blocked === undefined ? {} : { blocked }),
      };
      if (Object.keys(fields).length === 0)
        throw invalid("give password, generatePassword, groups or blocked");
      const changes = [{ op: "set-user", name, ...fields }] as const;
      await assertNoLockout(context, request, changes, force);
      const { access } = context.broker.state;
      const isFreed = password === null && Boolean(access.user(name)?.password);
      const { closed } = await commitAccessChanges(context, request, changes);
      if (isFreed) addDataWarnings(reply.raw, freedNameWarnings(access, name));
      const warnings = leaked && before ? await stopWorkOf(context, before) : [];
      const user = userJson(userNamed(context, name));
      return { ...user, password: secret?.password, closed, ...(warnings.length > 0 && { warnings }) };
    },
  }),

  route({
    operationId: "removeUser",
    method: "DELETE",
    path: "/access/users",
    tag: "access",
    summary:
      "Removes a user with its grants, limits and sessions; a blocked or restricted name stays blocked",
    requires: "admin",
    query: { name: z.string().min(1).describe("The user's name."), force: forceFlag },
    response: NO_CONTENT,
    errors: ["user_not_found", "last_administrator", ...WRITE_ERRORS],
    async handle({ query, request, reply }, context) {
      const { changes, warnings } = removalOf(context.broker.state.access, userNamed(context, query.name));
      await assertNoLockout(context, request, changes, query.force);
      await commitAccessChanges(context, request, changes);
      await endSessionsOfRemoved(context, changes);
      addDataWarnings(reply.raw, warnings);
    },
  }),
];
