/**
 * Lets a worker query the login service through its node's main process. Only that process has the
 * `authenticate` function, and the cache, rate limits and concurrency limit then apply to the whole node.
 */
import type { LoginQuestion } from "../login-question.js";
import type { Accepted } from "../service/answer.js";
import type { Verdicts } from "../service/login-service.js";
import { type Answered, NodeQuestions } from "./node-questions.js";

export function nodeVerdicts(ask: (question: LoginQuestion) => Promise<Answered<Accepted | null>>): Verdicts {
  const questions = new NodeQuestions(ask);
  return { verdictOn: (question) => questions.ask(question, JSON.stringify(question).length) };
}
