"""The pool of streams, which threads share without a lock."""

import sys
import unittest

from jatah._streams import Stream, Streams


class QuietStream(Stream):
    closed = False

    def is_quiet(self) -> bool:
        return True

    def close(self) -> None:
        self.closed = True


class StreamsTest(unittest.TestCase):
    def test_no_thread_gets_a_stream_whose_answer_is_late(self) -> None:
        """It would read that answer as its own."""
        streams: Streams[QuietStream] = Streams()
        late, got = QuietStream(), []

        def switch_thread(*_: object) -> None:
            got.append(streams.get())

        profiler = sys.getprofile()
        sys.setprofile(switch_thread)  # at each call and return
        try:
            streams.finish(late, b"")
        finally:
            sys.setprofile(profiler)
        self.assertEqual((set(got), late.closed), ({None}, True))
