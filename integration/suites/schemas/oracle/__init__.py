"""Records a running registry's responses for the Rust tests to replay."""
