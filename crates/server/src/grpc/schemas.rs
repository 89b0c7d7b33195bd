//! `flotilla.v1.Schemas`: the schema registry.

mod requests;
mod responses;

use crate::grpc::call::Changes;
use crate::grpc::{Api, size};
use flotilla_proto::v1;
use flotilla_proto::v1::schemas_server::Schemas;
use tonic::{Request, Response, Status};

#[flotilla_macros::service]
impl Schemas for Api {
    async fn register_schema(
        &self,
        request: Request<v1::RegisterSchemaRequest>,
    ) -> Result<Response<v1::Schema>, Status> {
        let (context, register) = self.calls.accept("RegisterSchema", request, requests::register)?;
        let changes = Changes::unless(register.validate_only);
        let work = async { self.broker.register_schema(&context, register).await.map(responses::schema) };
        self.calls.unary("RegisterSchema", &context, changes, work).await
    }

    async fn get_schema(
        &self,
        request: Request<v1::GetSchemaRequest>,
    ) -> Result<Response<v1::Schema>, Status> {
        let (context, selector) = self.calls.accept("GetSchema", request, requests::selector)?;
        let work = async { self.broker.get_schema(&context, &selector).await.map(responses::schema) };
        self.calls.unary("GetSchema", &context, Changes::Nothing, work).await
    }

    async fn list_schemas(
        &self,
        request: Request<v1::ListSchemasRequest>,
    ) -> Result<Response<v1::ListSchemasResponse>, Status> {
        let (context, (subject, list)) = self.calls.accept("ListSchemas", request, requests::list_schemas)?;
        let work = async { self.broker.list_schemas(&context, subject, list).await.map(responses::schemas) };
        self.calls.unary("ListSchemas", &context, Changes::Nothing, work).await.map(size::fit_response)
    }

    async fn check_compatibility(
        &self,
        request: Request<v1::CheckCompatibilityRequest>,
    ) -> Result<Response<v1::CheckCompatibilityResponse>, Status> {
        let (context, (schema, check)) = self.calls.accept("CheckCompatibility", request, requests::check)?;
        let work =
            async { self.broker.check_compatibility(&context, schema, check).await.map(responses::report) };
        self.calls.unary("CheckCompatibility", &context, Changes::Nothing, work).await
    }

    async fn get_subject(
        &self,
        request: Request<v1::GetSubjectRequest>,
    ) -> Result<Response<v1::Subject>, Status> {
        let (context, subject) = self
            .calls
            .accept("GetSubject", request, |wire| requests::scope(&wire.subject, wire.global_level))?;
        let work = async { self.broker.get_subject(&context, subject).await.map(responses::subject) };
        self.calls.unary("GetSubject", &context, Changes::Nothing, work).await
    }

    async fn list_subjects(
        &self,
        request: Request<v1::ListSubjectsRequest>,
    ) -> Result<Response<v1::ListSubjectsResponse>, Status> {
        let (context, list) = self.calls.accept("ListSubjects", request, requests::list_subjects)?;
        let work = async { self.broker.list_subjects(&context, list).await.map(responses::subjects) };
        self.calls.unary("ListSubjects", &context, Changes::Nothing, work).await.map(size::fit_response)
    }

    async fn update_subject(
        &self,
        request: Request<v1::UpdateSubjectRequest>,
    ) -> Result<Response<v1::Subject>, Status> {
        let (context, update) = self.calls.accept("UpdateSubject", request, requests::update)?;
        let work = async { self.broker.update_subject(&context, update).await.map(responses::subject) };
        self.calls.unary("UpdateSubject", &context, Changes::State, work).await
    }

    async fn delete_schema(
        &self,
        request: Request<v1::DeleteSchemaRequest>,
    ) -> Result<Response<v1::DeleteSchemaResponse>, Status> {
        let (context, delete) = self.calls.accept("DeleteSchema", request, |wire| requests::delete(&wire))?;
        let work = async { self.broker.delete_schema(&context, delete).await.map(responses::deleted) };
        self.calls.unary("DeleteSchema", &context, Changes::State, work).await
    }
}
