/**
 * DELETE /topics?prefix= deletes topics in bulk. It submits ordinary commands in small batches, so that other
 * commands can run in between.
 */

import { setTimeout as wait } from "node:timers/promises";
import * as z from "zod";
import type { Identity } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import { removedWithPrefix, topicsWith } from "../../../services/retention/removals.ts";
import type { Command } from "../../../state-machine/command.ts";
import { assertMet } from "../access/requirement.ts";
import { type HttpContext, submitted } from "../context.ts";
import { flag } from "../request/query.ts";
import { removalsShape } from "./removals.ts";
import { type Route, route, WRITE_ERRORS } from "./route.ts";

const DELETED_PER_STEP = 500;
/**
 * The pause between batches when topics are deleted in bulk. The node periodically saves its state to disk,
 * and the more topics were deleted since the last save, the longer that blocks the event loop. This pause
 * allows only a few thousand deletions between two saves.
 */
const STEP_PAUSE_MS = 40;
const NAMES_SHOWN = 10;

const NO_PREFIX = "an empty ?prefix= would delete every topic: give the start of their names";

export const deleteTopicsRoute: Route = route({
  operationId: "deleteTopics",
  method: "DELETE",
  path: "/topics",
  // Limit concurrency, because each request holds all matching topics in memory.
  atOnce: 2,
  tag: "topics",
  summary: "Deletes all topics whose names start with a prefix; a failure may leave some undeleted",
  requires: "admin",
  query: {
    prefix: z
      .string(NO_PREFIX)
      .min(1, NO_PREFIX)
      .refine(
        (prefix) => !/[#+]/.test(prefix),
        "a prefix is plain text without wildcards: for logs/# give logs/",
      )
      .describe("The prefix of the topic names. It must not be empty or contain wildcards."),
    preview: flag.describe("Counts the topics without deleting them."),
  },
  response: {
    status: 200,
    description: "A summary of the matching topics.",
    body: z
      .object({
        ...removalsShape,
        first: z.array(z.string()).describe("The names of the first ten topics."),
      })
      .meta({ id: "DeletedTopics" }),
  },
  errors: WRITE_ERRORS,
  async handle({ query: { prefix, preview }, request }, context) {
    const { audit, broker, cluster, gate, guard } = context;
    await cluster.readBarrier();
    const topics = await topicsWith(broker, prefix);
    const all = `${topics.length} topics with the prefix ${JSON.stringify(prefix)}`;
    audit.note(request, [`${preview ? "preview" : "delete"} ${all}`]);
    const removes = await removedWithPrefix(broker, prefix, topics);
    const commands = topics.map(({ name }): Command => ({ kind: "delete-topic", topic: name }));
    // Matching topics that no longer exist may have left copies of their messages as dead letters.
    commands.push({ kind: "erase-letters", prefix });
    for (let done = 0; !preview && done < commands.length; done += DELETED_PER_STEP) {
      if (done > 0) await wait(STEP_PAUSE_MS);
      try {
        await guard.admit(request, (identity) => {
          assertMet(gate, identity, "admin");
          const step = commands.slice(done, done + DELETED_PER_STEP);
          return Promise.all(step.map((command) => remove(context, command, identity)));
        });
      } catch (error) {
        if (!(error instanceof JangadaError)) throw error;
        const outcome = `deleted at least ${done} of ${all}`;
        audit.note(request, [outcome]);
        throw new JangadaError(error.code, `${error.message}; ${outcome}: repeat the request for the rest`);
      }
    }
    return { ...removes, first: topics.slice(0, NAMES_SHOWN).map(({ name }) => name) };
  },
});

async function remove(context: HttpContext, command: Command, identity: Identity): Promise<void> {
  try {
    await submitted(context, command, identity);
  } catch (error) {
    if (!(error instanceof JangadaError && error.code === "topic_not_found")) throw error;
  }
}
