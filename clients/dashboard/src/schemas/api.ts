/** The API calls of the Schemas tab. */
import type * as Api from "../../../js/src/wire.ts";
import { read, request } from "../api.ts";
import { type Unchanged, unlessGone } from "../unchanged.ts";

/** A schema for a filter, which may not have been saved yet. */
export type Draft = Pick<Api.TopicSchema, "filter" | "schema">;

const addressOf = (query: Record<string, string>): string => `schemas?${new URLSearchParams(query)}`;

export const readSchemas = async (query: Record<string, string>): Promise<readonly Api.TopicSchema[]> =>
  (await read<Api.TopicSchemas>(addressOf(query))).schemas;

export const setSchema = ({ filter, schema }: Draft, force: boolean): Promise<unknown> =>
  request("PUT", addressOf({ filter, force: String(force) }), schema);

export const removeSchema = (filter: string): Promise<Unchanged | undefined> =>
  unlessGone(request("DELETE", addressOf({ filter })), "schema_not_found", `${filter} has no schema`);

/** Tries a schema on the first page of stored messages, which has those that subscribers may yet get. */
export const firstTrialPage = async ({ filter, schema }: Draft): Promise<Api.SchemaTrial> =>
  (await request("POST", `schemas/check?${new URLSearchParams({ filter })}`, schema)).json();
