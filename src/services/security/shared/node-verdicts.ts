/**
 * Lets a worker query the login service through its node's main process. Only that process has the
 * `authenticate` function, and the cache, rate limits and concurrency limit then apply to the whole node.
 */
import type { LoginQuestion } from "../login-question.ts";
import type { Verdicts } from "../service/login-service.ts";
import type { ServiceIdentity } from "../service/response.ts";
import { type AuthenticationResponse, NodeRequests } from "./node-requests.ts";

export function nodeVerdicts(
  ask: (question: LoginQuestion) => Promise<AuthenticationResponse<ServiceIdentity | null>>,
): Verdicts {
  const questions = new NodeRequests(ask);
  return { verdictOn: (question) => questions.ask(question, JSON.stringify(question).length) };
}
