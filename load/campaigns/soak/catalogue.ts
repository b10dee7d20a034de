/** The workloads of each feature. A workload is a file in features/, and its name is also that of its user and topics. */
import type { FeatureName } from "../../features.ts";
import { begin as alarms } from "./features/alarms.ts";
import { begin as backlogs } from "./features/backlogs.ts";
import { begin as bridge } from "./features/bridge.ts";
import { begin as clocks } from "./features/clocks.ts";
import { begin as consumers } from "./features/consumers.ts";
import { begin as delays } from "./features/delays.ts";
import { begin as greedy } from "./features/greedy.ts";
import { begin as order } from "./features/order.ts";
import { begin as packing } from "./features/packing.ts";
import { begin as past } from "./features/past.ts";
import { begin as presence } from "./features/presence.ts";
import { begin as publishers } from "./features/publishers.ts";
import { begin as requests } from "./features/requests.ts";
import { begin as residents } from "./features/residents.ts";
import { begin as retention } from "./features/retention.ts";
import { begin as schedules } from "./features/schedules.ts";
import { begin as schemas } from "./features/schemas.ts";
import { begin as sessions } from "./features/sessions.ts";
import { begin as shares } from "./features/shares.ts";
import { begin as streams } from "./features/streams.ts";
import { begin as transactions } from "./features/transactions.ts";
import { begin as users } from "./features/users.ts";
import { begin as visitors } from "./features/visitors.ts";
import { begin as webhook } from "./features/webhook.ts";
import { begin as wills } from "./features/wills.ts";
import type { Begin } from "./stage.ts";

export const WORKLOADS: Readonly<Record<FeatureName, Readonly<Record<string, Begin>>>> = {
  access: { greedy, users },
  alarms: { alarms },
  backups: {},
  bridges: { bridge },
  consumers: { backlogs, consumers },
  delays: { delays },
  messages: { clocks, packing, residents, visitors },
  monitoring: {},
  presence: { presence },
  publishers: { publishers },
  requests: { requests },
  retained: { order },
  retention: { retention },
  schedules: { schedules },
  schemas: { schemas },
  series: {},
  sessions: { past, sessions, wills },
  "shared-subscriptions": { shares },
  streams: { streams },
  transactions: { transactions },
  webhooks: { webhook },
};
