/** Topics with their retained messages and idempotency keys, and publishing to them. */
import { pinsTopicOf } from "../../../base/topic-names/topic-name.js";
import { ENDING_TOPICS_SINCE, FAIR_SHARES_SINCE, FIRST_BEHAVIOUR } from "../../behaviour.js";
import { type Feature, FREES_DISK, isAdmin, NO_GROWTH } from "../../feature.js";
import {
  CREATE_TOPIC_CODEC,
  DELETE_TOPIC_CODEC,
  END_TOPICS_CODEC,
  PUBLISH_CODEC,
  UPDATE_TOPIC_CODEC,
} from "../codec.js";
import type { TopicCommand } from "../commands.js";
import { CREATE_TOPIC_GROWTH, PUBLISH_GROWTH } from "./growth.js";
import { topicLoader } from "./load.js";
import { applyPublish, isOfSession } from "./publish.js";
import { applyCreate, applyDelete, applyEndTopics, applyUpdate } from "./topic-commands.js";

export const TOPICS = {
  commands: {
    publish: {
      since: () => FIRST_BEHAVIOUR,
      codec: PUBLISH_CODEC,
      right: ({ access }, login, { topic }, clientId) =>
        access.rightsOf(login, clientId).mayWrite(topic, clientId) || topic === pinsTopicOf(login.user),
      growth: PUBLISH_GROWTH,
      outlivesStall: isOfSession,
      outlivesDeadline: () => false,
      apply: applyPublish,
    },
    "create-topic": {
      since: () => FIRST_BEHAVIOUR,
      codec: CREATE_TOPIC_CODEC,
      right: isAdmin,
      growth: CREATE_TOPIC_GROWTH,
      outlivesDeadline: () => false,
      apply: applyCreate,
    },
    "update-topic": {
      since: () => FIRST_BEHAVIOUR,
      codec: UPDATE_TOPIC_CODEC,
      right: isAdmin,
      growth: FREES_DISK,
      outlivesDeadline: () => false,
      apply: applyUpdate,
    },
    "delete-topic": {
      since: () => FIRST_BEHAVIOUR,
      codec: DELETE_TOPIC_CODEC,
      right: isAdmin,
      growth: FREES_DISK,
      outlivesDeadline: () => false,
      apply: applyDelete,
    },
    "end-topics": {
      since: () => ENDING_TOPICS_SINCE,
      codec: END_TOPICS_CODEC,
      right: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyEndTopics,
    },
  },
  stored: ["topics", "pastTopics", "forgottenNames", "retained", "idempotency"],
  loader: topicLoader,
  memoryBytes: ({ topics, pastTopics, forgottenNames, retained, idempotency }) =>
    topics.memoryBytes +
    pastTopics.memoryBytes +
    forgottenNames.memoryBytes +
    retained.memoryBytes +
    idempotency.memoryBytes,
  outsideBytes: ({ forgottenNames, retained }) => forgottenNames.outsideBytes + retained.outsideBytes,
  nextDueMs: () => 0,
  expire: ({ behaviour, retained, idempotency, timeMs }) => {
    if (behaviour >= FAIR_SHARES_SINCE) retained.expire(timeMs);
    idempotency.expire(timeMs);
  },
  runDue: null,
  settle: null,
} satisfies Feature<TopicCommand>;
