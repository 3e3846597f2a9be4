import pytest

pytest.register_assert_rewrite("archives.logs", "archives.state")
