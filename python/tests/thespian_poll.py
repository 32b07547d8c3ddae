"""A poll in Thespian's style: Falcon, a troupe, and named questions that save when they exit.

A vote is only a tell, and nothing is retried. `POLL_FOLDER` stands in for storage that all hosts share.
"""

import json
import os
import traceback
from collections import Counter
from pathlib import Path

import falcon
from thespian.actors import ActorSystem, ActorSystemFailure, ActorTypeDispatcher
from thespian.troupe import troupe


class Question(ActorTypeDispatcher):
    _counts = None

    def file(self):
        return Path(os.environ["POLL_FOLDER"], f"{self.globalName}.json")

    def counts(self):
        if self._counts is None:
            self._counts = Counter(json.loads(self.file().read_text()) if self.file().exists() else {})
        return self._counts

    def receiveMsg_dict(self, vote, sender):
        self.counts()[vote["answer"]] += 1

    def receiveMsg_str(self, _, sender):
        self.send(sender, self.counts())

    def receiveMsg_ActorExitRequest(self, _, sender):
        self.file().write_text(json.dumps(self.counts()))


@troupe(max_count=3)
class Translator(ActorTypeDispatcher):
    def __init__(self):
        self.questions = {}

    def receiveMsg_tuple(self, vote, sender):
        question, answer = vote
        if question not in self.questions:
            self.questions[question] = self.createActor(Question, globalName=question)
        self.send(self.questions[question], {"answer": answer.strip().lower()})


class Questions:
    def on_post(self, request, response, question):
        system.tell(translators, (question, request.bounded_stream.read().decode()))

    def on_get(self, request, response, question):
        response.media = system.ask(system.createActor(Question, globalName=question), "counts", 20)


def unavailable(request, response, error, parameters):
    response.status = falcon.HTTP_503
    if request.method == "GET":
        traceback.print_exception(error)


system = ActorSystem("multiprocTCPBase", json.loads(os.environ["POLL_CAPABILITIES"]))
translators = system.createActor(Translator)
application = falcon.App()
application.add_route("/{question}", Questions())
application.add_error_handler(ActorSystemFailure, unavailable)
