"""The selection of masters and credentials."""

import json
import tempfile
import unittest
from pathlib import Path

from mesolith import Cluster, Error, Framework


class ClusterTest(unittest.TestCase):
    def setUp(self) -> None:
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.home / ".config/mesolith").mkdir(parents=True)
        contexts = {"prod": {"masters": ["a:1"], "discovered": ["b:1", "a:1"], "token": "P"}, "test": {"masters": ["t:5050"], "token": "T"}}
        (self.home / ".config/mesolith/contexts.json").write_text(json.dumps({"current": "prod", "contexts": contexts}))

    def cluster(self, **variables: str) -> Cluster:
        return Cluster(environment={"HOME": str(self.home)} | {f"MESOLITH_{name}": it for name, it in variables.items()})

    def test_a_token_is_sent_only_to_the_masters_of_its_context(self) -> None:
        self.assertEqual(self.cluster().masters(), ["a:1", "b:1"])
        for masters, expected in [("", "Bearer P"), ("b:1", "Bearer P"), ("t", "Bearer T"), ("a:1,x:1", None)]:
            self.assertEqual(self.cluster(MASTER=masters).authorization(), expected)
        self.assertEqual(self.cluster(CONTEXT="test").authorization(), "Bearer T")
        with self.assertRaisesRegex(Error, "does not exist"):
            self.cluster(CONTEXT="none").masters()

    def test_a_credential_precedes_a_token_which_precedes_the_context(self) -> None:
        (file := self.home / "credential").write_text('{"principal": "a", "secret": "b"}')
        self.assertEqual(self.cluster(TOKEN="V").authorization(), "Bearer V")
        self.assertEqual(self.cluster(TOKEN="V", CREDENTIAL=str(file)).authorization(), "Basic YTpi")

    def test_the_masters_follow_their_file(self) -> None:
        (file := self.home / "masters").write_text("x:1\n")
        cluster = self.cluster(MASTER=f"file://{file}")
        file.write_text("x:1,[::1]\n")
        self.assertEqual(cluster.masters(), ["x:1", "[::1]:5050"])

    def test_an_empty_ca_file_does_not_turn_tls_off(self) -> None:
        (file := self.home / "ca").touch()
        with self.assertRaisesRegex(Error, "it is empty"):
            self.cluster(CA=f"file://{file}").tls()

    def test_outside_a_namespace_the_name_is_the_id(self) -> None:
        self.assertEqual(Framework("mine", cluster=self.cluster(MASTER="x:1")).id, "mine")
        self.assertIsNone(Framework("mine", cluster=self.cluster()).id)
