/** A client for the alarm rule routes, which only administrators may use. */
import type * as Api from "../../../js/src/wire.ts";
import { read, request } from "../api.ts";
import { unlessGone } from "../unchanged.ts";

/**
 * The timeout for saving an alarm rule. It is long because the node reads the last message of every matching
 * topic.
 */
const SET_MS_MAX = 300_000;

const pathOf = (name: string): string => `alarms/${encodeURIComponent(name)}`;

export const alarms = {
  /** Lists the alarm rules, each with up to `limit` of its topics. */
  list: async (limit: number): Promise<readonly Api.Alarm[]> =>
    (await read<Api.Alarms>(`alarms?limit=${limit}&consistency=local`)).alarms,
  set: async (name: string, settings: Api.AlarmSettings, dryRun: boolean): Promise<Api.AlarmChange> =>
    (
      await request("PUT", `${pathOf(name)}?dryRun=${dryRun}`, settings, AbortSignal.timeout(SET_MS_MAX))
    ).json(),
  remove: (name: string): Promise<unknown> =>
    unlessGone(request("DELETE", pathOf(name)), "alarm_not_found", `there is no rule ${name}`),
  mute: (name: string, time: string): Promise<unknown> =>
    request("POST", `${pathOf(name)}/mute`, { for: time }),
  forget: (name: string, topic: string): Promise<unknown> =>
    unlessGone(
      request("POST", `${pathOf(name)}/forget`, { topic }),
      "topic_not_found",
      `${name} does not watch ${topic}`,
    ),
};
