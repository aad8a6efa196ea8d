//! `structure!` declares one structure of AWS's model: a request, a response or a part of them.
//!
//! ```text
//! structure! {
//!     MergeShardsInput {
//!         shard_to_merge: String = "ShardToMerge": SHARD_ID,
//!         stream_name: Option<String> = "StreamName": STREAM_NAME,
//!     }
//! }
//! ```
//!
//! A member is written `field: type = "name on the wire": SHAPE`. It is required unless its type is an `Option`.
//! `SHAPE` is a static that holds the constraints. That of a structure, or of a list of structures, is declared next to the
//! structure. All others are in `schema::kinesis`:
//!
//! ```text
//! static SHARD_ID: Shape = Shape::matching(Length::between(1, 128), Pattern::new(r"[a-zA-Z0-9_.-]+"));
//! ```
//!
//! The macro generates:
//!
//! ```text
//! pub struct MergeShardsInput { .. }      with the two public fields, serde's Serialize and Deserialize
//! impl Structured for MergeShardsInput    the schema table that the type and constraint checks read:
//!                                             ShardToMerge  SHARD_ID     required
//!                                             StreamName    STREAM_NAME  optional
//! impl Field for MergeShardsInput         builds the struct from a checked `WireValue`
//! impl Members for MergeShardsInput       finds a member by its wire name: `text("StreamName")`
//! ```

macro_rules! structure {
    (
        $(#[$doc:meta])*
        $name:ident {
            $(
                $(#[$field_doc:meta])*
                $field:ident: $type:ty = $wire:literal: $shape:ident,
            )*
        }
    ) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Default, PartialEq, serde::Serialize, serde::Deserialize)]
        pub struct $name {
            $(
                $(#[$field_doc])*
                #[serde(rename = $wire, skip_serializing_if = "crate::field::Field::is_absent")]
                pub $field: $type,
            )*
        }

        impl crate::schema::Structured for $name {
            fn structure() -> &'static crate::schema::Structure {
                static STRUCTURE: crate::schema::Structure = crate::schema::Structure {
                    name: stringify!($name),
                    members: &[$(crate::schema::Member {
                        name: $wire,
                        shape: &$shape,
                        required: !<$type as crate::field::Field>::OPTIONAL,
                    }),*],
                };
                &STRUCTURE
            }
        }

        impl crate::field::Members for $name {
            fn text(&self, name: &str) -> Option<&str> {
                match name {
                    $($wire => crate::field::Field::as_text(&self.$field),)*
                    _ => None,
                }
            }

        }

        impl crate::field::Field for $name {
            fn from_wire(
                value: crate::typed_decode::WireValue<'_>,
                body: &bytes::Bytes,
            ) -> Result<Self, crate::field::SchemaMismatch> {
                let crate::typed_decode::WireValue::Structure(members) = value else {
                    return Err(crate::field::SchemaMismatch);
                };
                // One slot per member, in the order of the table. The fields have the same order.
                #[allow(unused_mut, unused_variables, reason = "some requests have no members")]
                let (mut slots, body) = (members.into_iter(), body);
                Ok($name {
                    $($field: crate::field::Field::from_wire(
                        slots.next().ok_or(crate::field::SchemaMismatch)?,
                        body,
                    )?,)*
                })
            }
        }
    };
}

pub(crate) use structure;
